import { afterAll, beforeAll } from "vitest";
import { type CairnService, startCairn } from "../../../local/index.ts";
import { client } from "../../support/http/client.ts";
import type { ServiceUnderTest } from "../../support/service.ts";

/** A service on a port of the test's process. Quick files share its modules, so it starts sooner than one of `useService`. */
export function useOwnService(): Omit<ServiceUnderTest, "restart"> {
  let service: CairnService;
  beforeAll(async () => {
    service = await startCairn();
  });
  afterAll(() => service.stop());
  return {
    get baseUrl() {
      return service.url;
    },
    client: client(() => service.url),
  };
}
