// tags: nightly
import { testScenarios } from "./suite.ts";

testScenarios("delays");
