import { format } from "dependency-cruiser";
import { cruiseRepository } from "./cruise.ts";

// Lists all imports that .dependency-cruiser.mjs forbids.
const { output, exitCode } = await format(await cruiseRepository(), { outputType: "err-long" });
console.log(output);
process.exitCode = exitCode === 0 ? 0 : 1;
