import type { Bug } from "../bug.ts";

export const views: readonly Bug[] = [
  {
    name: "sql-views-show-earlier-error",
    rule: "A job at a position that a restore has reused doesn't show the earlier job's error.",
    file: "shared/store/postgres/views.ts",
    find: "failure ->> 'id' = message.batch_id AND ",
    replace: "",
  },
  {
    name: "sql-views-ignore-session",
    rule: "A job doesn't run any more once its lease's session has a new epoch.",
    file: "shared/store/postgres/views.ts",
    find: " AND session -> 'ep' = message.lease -> 3",
    replace: "",
  },
  {
    name: "sql-views-show-deleted-queue",
    rule: "The views leave out the jobs of a deleted queue.",
    file: "shared/store/postgres/views.ts",
    find: "concat_ws('#', name, attributes ->> 'g') AS id",
    replace: "name AS id",
  },
  {
    name: "sql-views-lose-early-lease",
    rule: "A job still runs after the rollback of its early pack.",
    file: "shared/store/postgres/view-decoders.ts",
    find: "message.lease := (hold ->> 'l')::jsonb;",
    replace: "NULL;",
  },
  {
    name: "sql-views-count-undone-attempt",
    rule: "A rollback without countDelivery takes the attempt back.",
    file: "shared/store/postgres/view-decoders.ts",
    find: "message.deliveries - 1",
    replace: "message.deliveries",
  },
  {
    name: "sql-views-show-committed-job",
    rule: "A job whose transaction has committed is in no view.",
    file: "shared/store/postgres/view-decoders.ts",
    find: "hold ->> 'd' = 's'",
    replace: "false",
  },
  {
    name: "sql-views-fail-on-damage",
    rule: "A damaged record fails no query.",
    file: "shared/store/postgres/view-decoders.ts",
    find: "RETURN NEXT NULL;",
    replace: "RAISE;",
  },
  {
    name: "sql-views-keep-default-grants",
    rule: "Default privileges admit no one to the views.",
    file: "shared/store/postgres/views.ts",
    find: "grantee <> nspowner",
    replace: "false",
  },
  {
    name: "sql-views-use-readers-functions",
    rule: "A function on the reader's search path gets no record.",
    file: "shared/store/postgres/view-decoders.ts",
    find: " SET search_path = pg_catalog, pg_temp",
    replace: "",
  },
  {
    name: "sql-views-replace-later-version",
    rule: "An earlier version leaves the views of a later one alone.",
    file: "shared/store/postgres/views.ts",
    find: "([0-9]+)')::int >",
    replace: "([0-9])')::int >",
  },
];
