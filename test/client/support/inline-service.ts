import { afterAll, beforeAll } from "vitest";
import { type CairnService, type StartCairnOptions, startCairn } from "../../../local/index.ts";

/** A service in the test's process. Where its code is loaded anyway, as in `npm test`, that saves a second for each file. */
export function useInlineService(options?: StartCairnOptions) {
  let service: CairnService;
  beforeAll(async () => {
    service = await startCairn(options);
  });
  afterAll(() => service.stop());
  return {
    get baseUrl() {
      return service.url;
    },
    advanceTime: (seconds: number): Promise<void> => service.advanceTime(seconds),
  };
}
