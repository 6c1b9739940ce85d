import { wrongOption } from "./errors.ts";

/**
 * In JSON, `NaN` becomes null, which the service reads as "no limit" or as a missing option. So a wrong computation would silently
 * remove a delay or a limit. `Infinity` becomes null, too, but that is what programs mean by it.
 */
export const refuseNaN = (options: object | undefined, prefix = "", depth = DEPTH): void => {
  for (const [name, value] of Object.entries(options ?? {})) {
    const path = `${prefix}${name}`;
    if (Number.isNaN(value)) throw wrongOption(path, `${path} is NaN: give it a number, or leave it out`);
    if (typeof value === "object" && depth > 1) refuseNaN(value, `${path}.`, depth - 1);
  }
};

/** As in `push.target.url`. The limit ends the search in an object that contains itself. */
const DEPTH = 3;
