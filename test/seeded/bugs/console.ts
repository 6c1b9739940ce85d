import type { Bug } from "../bug.ts";

export const inConsole: readonly Bug[] = [
  {
    name: "console-deletes-later-failures",
    rule: "An action on a group takes no message that has failed since the page counted it.",
    file: "console/app/bulk-actions.tsx",
    find: "work(api, queuePath(matches.queue), countedOnly(matches),",
    replace: "work(api, queuePath(matches.queue), matches.filter,",
  },
  {
    name: "console-deletes-other-sources",
    rule: "An action on a group takes no dead letter of another queue with the same error.",
    file: "console/app/views/failures.tsx",
    find: ", ...(source && { source })",
    replace: "",
  },
  {
    name: "console-shows-other-sources",
    rule: "The failures of one queue have no dead letter of another.",
    file: "console/app/views/failures.tsx",
    find: "{ ...filter, source: only }",
    replace: "filter",
  },
];
