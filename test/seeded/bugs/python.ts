import type { Bug } from "../bug.ts";

export const python: readonly Bug[] = [
  {
    name: "python-trusts-status",
    rule: "The Python package commits no handler whose prepare a proxy has answered.",
    file: "python/cairn/_service.py",
    find: 'has_verb = _has(answer, xa=str) and answer["xa"].startswith("XA_")',
    replace: "has_verb = True",
  },
  {
    name: "python-trusts-shared-commit",
    rule: "The Python package reads the commit record if another thread has used a job's connection.",
    file: "python/cairn/_attempt.py",
    find: "if not self._threads:",
    replace: "if True:",
  },
  {
    name: "python-stops-renewing",
    rule: "The Python package keeps renewing a lease after a renewal without an answer.",
    file: "python/cairn/_leases.py",
    find: "except (CairnError, NoAnswer) as error:",
    replace: "except CairnError as error:",
  },
  {
    name: "python-consumes-on-copy",
    rule: "The Python package takes no message on a copy of the database.",
    file: "python/cairn/_health.py",
    find: "if epoch <= turn:",
    replace: "if True:",
  },
  {
    name: "python-misses-rollback",
    rule: "The Python worker keeps a job whose handler has ended the transaction.",
    file: "python/cairn/_attempt.py",
    find: "db.unprotect()",
    replace: "pass",
  },
  {
    name: "python-sends-beside-the-job",
    rule: "A handler of psycopg can't send through another connection, which a retry would repeat.",
    file: "python/cairn/_psycopg.py",
    find: 'check_statement(raw, "insert")',
    replace: "pass",
  },
];
