// tags: slow
import { testScenarios } from "./suite.ts";

testScenarios("orders", 2, 2);
