import { expect, it } from "vitest";
import { titleOf } from "../../../shared/domain/error-titles.ts";

// Users have saved such titles as filters. Never change one: a better rule needs a form of its own.
it.each([
  [
    'DrizzleQueryError: Failed query: insert into "orders" ("note") values ($1)\nparams: secret\ncaused by DatabaseError: duplicate key value violates unique constraint "orders_pkey"\n    at ship (/app/ship.js:3:1)',
    'DrizzleQueryError: Failed query  ← DatabaseError: duplicate key value violates unique constraint "orders_pkey"',
  ],
  [
    'DrizzleQueryError: Failed query: select "id" from "orders" where "note" = $1\nparams: secret',
    'DrizzleQueryError: Failed query: select "id" from "orders" where "note" = $…',
  ],
  [
    "Error: insert into `t` (`a`) values ('a - secret') - Duplicate entry 'O'Sample - secret' for key 'k1'",
    "Error: insert into `t`  ← Duplicate entry <value> for key 'k1'",
  ],
  [
    'error: SELECT n - 1,\n  nick FROM t - column "nick" does not exist',
    'error: SELECT  ← column "nick" does not exist',
  ],
  [
    "PrismaClientKnownRequestError: \nInvalid `db.user.create()` invocation in\n/app/job.js:12:30\n\n  11 const secret = 1\n→ 12 await db.user.create(\nUnique constraint failed on the fields: (`line1`)",
    "PrismaClientKnownRequestError: Invalid `db.user.create()` invocation  ← Unique constraint failed on the fields: (`line1`)",
  ],
  [
    'PrismaClientValidationError: \nInvalid `db.post.create()` invocation:\n\n{\n  data: {\n    title: "secret",\n+   body: String\n  }\n}\n\nArgument `body` is missing.',
    "PrismaClientValidationError: Invalid `db.post.create()` invocation  ← Argument `body` is missing.",
  ],
  [
    'EntityNotFoundError: Could not find any entity of type "User" matching: {\n    "code": "secret"\n}',
    'EntityNotFoundError: Could not find any entity of type "User" matching: {',
  ],
  [
    'DatabaseError: invalid input syntax for type uuid: "secret"',
    "DatabaseError: invalid input syntax for type uuid: <value>",
  ],
  ["UniqueViolation: Key (email)=(secret) already exists.", "UniqueViolation: Key (email)=<value> already exists."],
  [
    'MongoServerError: E11000 duplicate key error collection: shop.users index: email_1 dup key: { email: "secret" }',
    "MongoServerError: E11000 duplicate key error collection: shop.users index: email_1 dup key: { email: <value> }",
  ],
  [
    'CastError: Cast to ObjectId failed for value "secret" (type string) at path "_id" for model "User"',
    'CastError: Cast to ObjectId failed for value <value> (type string) at path "_id" for model "User"',
  ],
  [
    "ValidationError: User validation failed: role: `secret` is not a valid enum value for path `role`.",
    "ValidationError: User validation failed: role: <value> is not a valid enum value for path `role`.",
  ],
  [
    'ZodError: [\n  {\n    "path": [\n      "items",\n      3,\n      "price"\n    ],\n    "message": "Too small"\n  }\n]',
    "ZodError  ← items.….price: Too small",
  ],
  [
    'ValidationError: "sku" with value "secret" fails to match the required pattern',
    'ValidationError: "sku" with value <value> fails to match the required pattern',
  ],
  [
    "An instance of User has failed the validation:\n - property email has failed the following constraints: isEmail",
    "An instance of User has failed the validation  ← property email has failed the following constraints: isEmail",
  ],
  ["Error: data/items/0/price must be number", "Error: data/items/…/price must be number"],
  [
    "Error: Parse error on line 1:\nHi secret {{#if}\n---------^\nExpecting 'ID', got 'INVALID'",
    "Error: Parse error on line …  ← Expecting 'ID', got 'INVALID'",
  ],
  [
    "YAMLParseError: Map keys must be unique at line 2, column 1:\n\na: secret\na: 2\n^\n",
    "YAMLParseError: Map keys must be unique at line …, column …:",
  ],
  [
    "SyntaxError: Unexpected token '<', \"<p>secret\"... is not valid JSON",
    "SyntaxError: Unexpected token '<', <value> is not valid JSON",
  ],
  ["POST https://u:secret@a.example/secret?t=secret failed", "POST <url> failed"],
  ["Error: GET /hooks/secret returned 404", "Error: GET <path> returned 404"],
  [
    "TypeError: fetch failed\ncaused by Error: getaddrinfo ENOTFOUND secret",
    "TypeError: fetch failed  ← Error: getaddrinfo ENOTFOUND <host>",
  ],
  [
    "HTTPError: Response code 503 (Service Unavailable)\ncaused by {}",
    "HTTPError: Response code 503 (Service Unavailable)",
  ],
  ["Error: hooks.acme.example:8443 answered 429 for order 404", "Error: <host> answered 429 for order …"],
  [
    'Error: HTTP 400: {\n  "who": "secret",\n  "error": "invalid_grant"\n}',
    'Error: HTTP 400  ← "error": "invalid_grant"',
  ],
  ['Error: 401 {"error":"expired","access_token":"secret"}', 'Error: 401 {"error":"expired","access_token":"…"}'],
  ["Error: refused Bearer topsecret with password=secret", "Error: refused Bearer … with password=…"],
  [
    "Error: 401 Incorrect API key provided: sk-proj-secret. See the docs.",
    "Error: 401 Incorrect API key provided: …. See the docs.",
  ],
  [
    "StripeInvalidRequestError: No such customer: 'cus_NffrFeUfNVzHib'",
    "StripeInvalidRequestError: No such customer: <value>",
  ],
  [
    "AccessDenied: User: arn:aws:sts::123456789012:assumed-role/secret is not authorized to perform: s3:GetObject",
    "AccessDenied: User: <arn> is not authorized to perform: s3:GetObject",
  ],
  [
    "Error: all recipients were rejected: 550 5.1.1 <zoë@secret.example>: User unknown",
    "Error: all recipients were rejected: 550 5.1.1 <…>: User unknown",
  ],
  [
    "ResponseError: search_phase_execution_exception\n\tRoot causes:\n\t\tquery_shard_exception: no mapping",
    "ResponseError: search_phase_execution_exception  ← query_shard_exception: no mapping",
  ],
  ["Error: ENOENT: no such file or directory, open 'secret'", "Error: ENOENT: no such file or directory, open <path>"],
  ["Error: Input file is missing: /srv/Bob O'Sample/Annual secret.pdf", "Error: Input file is missing: <path>"],
  ["Error: /tmp/secret is missing package.json", "Error: <path> is missing package.json"],
  [
    "Error: Command failed: convert secret\nversion 7\nconvert: no decode delegate for 'a secret.png'\nbye",
    "Error: Command failed: convert  ← convert: no decode delegate for <path>",
  ],
  ["Error: expired on Tue Mar 04 2031 09:00:00 for ids 1, 2, 3", "Error: expired on … for ids …"],
  ["Error: import broke\nfor secret\n    at ship (/app/ship.js:3:1)", "Error: import broke"],
  [
    'Traceback (most recent call last):\n  File "a.py", line 3\nKeyError: a\n\nDuring handling:\n\nTraceback (most recent call last):\n  File "a.py", line 5\nOSError: b',
    "OSError: b  ← KeyError: a",
  ],
  [
    "java.lang.IllegalStateException: no\n\tat a.B.c(B.java:3)\nCaused by: java.io.IOException: reset\n\t... 3 more",
    "java.lang.IllegalStateException: no  ← java.io.IOException: reset",
  ],
  ["Error: the upload has failed\n    a…", "Error: the upload has failed"],
  ["", "no reason given"],
])("the reason %j has the title %j", (reason, title) => {
  expect(titleOf(reason)).toBe(title);
});

it.each([
  ["the webhook answered 503", "the webhook answered 401"],
  ["403: UnknownError", "301: UnknownError"],
  ["ffmpeg exited with code 1", "ffmpeg exited with code 137"],
  ["connect ECONNREFUSED 192.0.2.1:5432", "connect ECONNREFUSED 192.0.2.1:6379"],
  ['violates unique constraint "users_email_key"', 'violates unique constraint "orders_pkey"'],
  ['violates unique constraint "UQ_97672ac8"', 'violates unique constraint "UQ_e12875df"'],
  ['HTTP 400: {"error":"invalid_grant"}', 'HTTP 400: {"error":"invalid_scope"}'],
  ['"email" is required', '"phone" is required'],
  ["invalid token: expired", "invalid token: malformed"],
  ["TypeError: this.s3.send is not a function", "TypeError: this.s3.save is not a function"],
  ["UNIQUE constraint failed: users.email", "UNIQUE constraint failed: users.handle"],
  ["order.total is negative", "order.tax is negative"],
  ["items.0.price is missing", "items.0.name is missing"],
  ["body/address/city must be string", "body/address/street must be string"],
  ["unsupported type image/png", "unsupported type text/html"],
  ["update failed - timeout", "delete from cart failed - timeout"],
  ["Upload failed\nthe quota is exceeded", "Upload failed\nthe disk is full"],
  ["charge failed\ncaused by timeout", "mail failed\ncaused by timeout"],
  ["a\ncaused by TypeError: fetch failed\ncaused by refused", "a\ncaused by TypeError: fetch failed\ncaused by reset"],
  ["{\n  id: 7,\n  code: 'declined'\n}", "{\n  id: 7,\n  code: 'expired'\n}"],
  [`${"long ".repeat(80)}one`, `${"long ".repeat(80)}two`],
  [`${"long ".repeat(80)}\ncaused by one`, `${"long ".repeat(80)}\ncaused by two`],
])("%j and %j have different titles", (a, b) => {
  expect(titleOf(a)).not.toBe(titleOf(b));
});
