// tags: nightly
import { onDynamo } from "./dynamodb.ts";
import { testCancels } from "./search.ts";

testCancels("dynamodb", onDynamo);
