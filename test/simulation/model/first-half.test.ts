// tags: nightly
import { testHalf } from "./histories.ts";

testHalf(0);
