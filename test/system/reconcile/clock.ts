/** Preloaded into a service or a command, this puts its clock ahead by the milliseconds in a file. */
import { readFileSync } from "node:fs";

const realNow = Date.now;
Date.now = () => realNow() + Number(readFileSync(String(process.env.CLOCK_FILE), "utf8"));
