// tags: nightly
import { testScenarios } from "./suite.ts";

testScenarios("faults", 2, 2);
