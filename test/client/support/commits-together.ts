import { meetingOf, PARTS } from "./crowd.ts";
import type { Shop } from "./shop.ts";
import { driver } from "./sql/database.ts";

/**
 * A pack is committed whole only if the answers to its COMMITs arrive within moments, which a busy machine doesn't ensure. After
 * `commitTogether`, this pool gives its client the next four answers at once.
 */
export function poolForPack({ newPool }: Shop) {
  const pool = newPool();
  let meet = async () => {};
  driver.around(pool, (text, run) => (/\bcommit$/.test(text) ? run().finally(meet) : run()));
  function commitTogether() {
    meet = meetingOf(PARTS.length);
  }
  return { pool, commitTogether };
}
