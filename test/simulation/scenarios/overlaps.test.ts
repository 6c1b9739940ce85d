// tags: slow
import { testScenarios } from "./suite.ts";

testScenarios("overlaps");
