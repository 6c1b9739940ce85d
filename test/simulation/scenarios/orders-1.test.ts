// tags: slow
import { testScenarios } from "./suite.ts";

testScenarios("orders", 1, 2);
