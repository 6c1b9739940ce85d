// tags: nightly
import { testScenarios } from "./suite.ts";

testScenarios("orders", 1, 2);
