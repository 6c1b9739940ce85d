import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";

/** The heap that is in use after a full garbage collection. */
export const heapMegabytes = (): number => {
  setFlagsFromString("--expose-gc");
  runInNewContext("gc")();
  return process.memoryUsage().heapUsed / 1e6;
};
