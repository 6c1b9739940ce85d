import { afterAll, beforeAll } from "vitest";
import { type CairnService, startCairn } from "../../local/index.ts";

/** A service in the test's process. Where its code is loaded anyway, as in `npm test`, that saves a second for each file. */
export function useInlineService() {
  let service: CairnService;
  beforeAll(async () => {
    service = await startCairn();
  });
  afterAll(() => service.stop());
  return {
    get baseUrl() {
      return service.url;
    },
  };
}
