// tags: nightly
import { afterAll, beforeAll, describe } from "vitest";
import { flavours } from "../../../support/needs/mysql.ts";
import type { MysqlServer } from "../../../support/servers/mysql.ts";
import { onMariadb } from "./mysql.ts";
import { testCancels } from "./search.ts";
import { startVirtualMariadb } from "./virtual-mariadb.ts";

describe.runIf(flavours.includes("mariadb"))("on MariaDB", () => {
  let server: MysqlServer;
  beforeAll(async () => {
    server = await startVirtualMariadb();
  });
  afterAll(() => server?.stop());

  testCancels("mysql", (...parts) => onMariadb(server)(...parts));
});
