/** Tells the failures of a database from those of a statement, by the error codes of SQLite and PostgreSQL. */

const SQLSTATE = /^(\d[0-9A-Z]|P0|XX)[0-9A-Z]{3}$/;
// Connection, transaction state, serialization or deadlock, resources, locks, shutdown or timeout, system, corruption.
const SQLSTATE_CLASSES = ["08", "25", "40", "53", "55", "57", "58", "XX"];
const IN_FAILED_TRANSACTION = "25P02"; // the result of an earlier error, on a connection that works
const SQLITE_NAMES = /^SQLITE_(ABORT|BUSY|LOCKED|NOMEM|READONLY|INTERRUPT|IOERR|CORRUPT|FULL|CANTOPEN|PROTOCOL|NOTADB)/;
const SQLITE_NUMBERS = [4, 5, 6, 7, 8, 9, 10, 11, 13, 14, 15, 26]; // the same, as node:sqlite reports them
const CAUSES = 10;

/**
 * Returns true if the database is at fault, false if it rejected a statement, or undefined if the error does not say.
 * `ifAborted` is the result if it says only that an earlier error has aborted the transaction.
 */
export function blamesDatabase(error: unknown, { ifAborted }: { ifAborted: boolean }): boolean | undefined {
  let cause = error;
  for (let depth = 0; depth < CAUSES && typeof cause === "object" && cause !== null; depth++) {
    const { code, errcode, cause: next } = cause as { code?: unknown; errcode?: unknown; cause?: unknown };
    if (typeof code === "string") {
      if (code === IN_FAILED_TRANSACTION) return ifAborted;
      if (SQLSTATE.test(code)) return SQLSTATE_CLASSES.includes(code.slice(0, 2));
      if (code.startsWith("SQLITE_")) return SQLITE_NAMES.test(code);
      if (code === "ERR_SQLITE_ERROR") return SQLITE_NUMBERS.includes(Number(errcode) & 0xff);
    }
    cause = next;
  }
  return undefined;
}
