// tags: nightly
import { testScenarios } from "./suite.ts";

testScenarios("faults", 1, 2);
