import { expect, it } from "vitest";
import { databaseUrlOf } from "../../../cli/relay/database-url.ts";

it.each([
  [
    "postgresql+psycopg2://shop:hunter2@db:5433/shop",
    "postgres://shop:hunter2@db:5433/shop",
    "postgres://db:5433/shop",
  ],
  ["postgres://db/shop?password=hunter2", "postgres://db/shop?password=hunter2", "postgres://db/shop"],
  ["postgres://shop@/shop?host=/run/db", "postgres://shop@localhost/shop?host=/run/db", "postgres://localhost/shop"],
  [" mariadb://shop:hunter2%2F@db/shop\n", "mysql://shop:hunter2%2F@db/shop", "mysql://db/shop"],
  [
    'mysql://shop:a@hunter2@db/shop?ssl={"verifyIdentity":true}',
    "mysql://shop:a%40hunter2@db/shop?ssl={%22verifyIdentity%22:true}",
    "mysql://db/shop",
  ],
  [
    "jdbc:postgresql://db/shop?user=shop&password=hunter2&ssl&currentSchema=app",
    "postgres://db/shop?user=shop&password=hunter2&ssl=true&options=-c+search_path%3Dapp",
    "postgres://db/shop",
  ],
  [
    "postgres://shop:a,hunter2@db/shop?host=/run/a,b",
    "postgres://shop:a,hunter2@db/shop?host=/run/a,b",
    "postgres://db/shop",
  ],
  ["postgresql+asyncpg://db/shop?ssl=require", "postgres://db/shop?sslmode=require", "postgres://db/shop"],
  ["postgresql+asyncpg://db/shop?ssl=disable", "postgres://db/shop?sslmode=disable", "postgres://db/shop"],
  ["postgres://db/shop?ssl=False", "postgres://db/shop?ssl=0", "postgres://db/shop"],
  ["postgres://db/shop?ssl=True", "postgres://db/shop?ssl=true", "postgres://db/shop"],
  ["JDBC:postgresql://db/shop?ssl=false", "postgres://db/shop?ssl=0", "postgres://db/shop"],
  [
    "jdbc:mysql://db/shop?user=shop&password=1%252&useSSL=false&serverTimezone=UTC&allowPublicKeyRetrieval=true",
    "mysql://shop:1%252@db/shop?allowPublicKeyRetrieval=true",
    "mysql://db/shop",
  ],
])("takes %j, and shows it without its password", (given, secret, shown) => {
  expect(databaseUrlOf(given)).toMatchObject({ secret, shown });
});

it.each([
  ["host=db password=hunter2", "begin with postgres://"],
  ["shop:hunter2@db/shop", "begin with postgres://"],
  ["hunter2://db", "begin with postgres://"],
  ["postgres://shop:hunter2/shop", "have the form"],
  ["postgres://shop:12/hunter2@db/shop", "%2F"],
  ["postgres://shop:12?hunter2@db/shop", "%3F"],
  ["mysql://shop:a@hunter2#b@db/shop", "%23"],
  ["mysql://shop:hunter2%@db/shop", "%25"],
  ["mysql://shop:hunter2@db/shop?ssl-mode=REQUIRED", '?ssl={"verifyIdentity":true}'],
  ["jdbc:mysql://db/shop?password=hunter2&requireSSL=true", '?ssl={"verifyIdentity":true}'],
  ["jdbc:mariadb://db/shop?password=hunter2&sslMode=verify-full", '?ssl={"verifyIdentity":true}'],
  ["postgres://shop:hunter2@a:5432,b:5433/shop?target_session_attrs=read-write", "name one host"],
  ["jdbc:postgresql://a,b/shop?password=hunter2", "name one host"],
  ["postgres://shop:hunter2@[::1],[::2]/shop", "name one host"],
  ["postgres:///shop?host=a,b&password=hunter2", "name one host"],
  ["mysql://shop:hunter2@a,b/shop", "name one host"],
  ["postgres://shop:1,2/hunter2@db/shop", "%2F"],
  ["postgres://shop:hunter2@db/shop?sslrootcert=system&sslmode=no-verify", "leave out either"],
  ["postgres://db/shop?ssl=hunter2", "ask for TLS with sslmode=verify-full"],
  ["postgres://shop:hunter2@db/shop?sslrootcert=system&ssl=disable", "leave out either"],
  ["jdbc:oracle:thin:shop/hunter2@db", "begin with postgres://"],
])("refuses %j without repeating it", (given, advice) => {
  expect(() => databaseUrlOf(given)).toThrow(advice);
  expect(() => databaseUrlOf(given)).not.toThrow("hunter2");
});
