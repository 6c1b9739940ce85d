import type { Bug } from "../bug.ts";

/** The rules for an attempt, in the Python worker. */
export const pythonAttempts: readonly Bug[] = [
  {
    name: "python-runs-job-beside-itself",
    rule: "A Python process starts no job whose handler still runs there without a transaction.",
    file: "python/cairn/_attempt.py",
    find: 'self._key = *self.job, lease.delivery["messageId"]',
    replace: 'self._key = *self.job, lease.delivery["deliveryId"]',
  },
  {
    name: "python-long-delay-fails-job",
    rule: "In Python, RetryLater for a day waits as long as Cairn can.",
    file: "python/cairn/_errors.py",
    find: ", 0), LONGEST_DELAY_SECONDS))",
    replace: ", 0), 2 * LONGEST_DELAY_SECONDS))",
  },
  {
    name: "python-rejects-invalid-body",
    rule: "A body that a Python worker can't validate is an ordinary failed attempt.",
    file: "python/cairn/_bodies.py",
    find: "with reading(InvalidBody):",
    replace: "with reading(Unreadable):",
  },
  {
    name: "python-misses-nested-reject",
    rule: "Reject and RetryLater count inside nested groups of exceptions.",
    file: "python/cairn/_errors.py",
    find: "for member in members_of(one)]",
    replace: "for member in [one]]",
  },
];
