/** Tells the failures that an event can cause from those of its database, by the codes of SQLite and PostgreSQL. */

import { shareClasses } from "../copies.js";

const SQLSTATE = /^(\d[0-9A-Z]|F0|HV|P0|XX)[0-9A-Z]{3}$/;
// Cardinality, data, constraints, check options, value sizes, exceptions that a function raises, and a value's type.
const EVENT_SQLSTATES = /^(21|22|23|44|54|P0|42804|42P18)/;
// The parsers of these types report a malformed value with the code of a malformed statement, or of an internal error.
const VALUE_PARSER_FILES = /^(ltree_io|ltxtquery_io|hstore_io|tsvector_parser|tsquery|jsonpath_scan)\./;
const EVENT_SQLITE_CODES = /^SQLITE_(TOOBIG|CONSTRAINT|MISMATCH)/;
// SQLite has one code for these errors and for those of a missing table or column.
const EVENT_SQLITE_MESSAGES = new RegExp(
  "^(SQLITE_ERROR: )?((malformed|bad) JSON|JSON |json\\w+\\(\\)|integer overflow|LIKE or GLOB|ESCAPE expr|" +
    "too many (SQL var|terms)|Expression tree|fts5: syntax|malformed MATCH|unterminated string|" +
    'unrecognized token|near ")',
);
const IN_FAILED_TRANSACTION = "25P02"; // the result of an earlier error, on a connection that works
/** node:sqlite reports numbers. These are the ones that matter here. */
const SQLITE_NAMES: Record<number, string> = { 5: "BUSY", 18: "TOOBIG", 19: "CONSTRAINT", 20: "MISMATCH" };
const CAUSES = 10;

/** No failure policy applies, because the tables or the model must be changed first. */
export class InvalidTable extends TypeError {}
/** A table or column is missing. If the model has worked before, a migration may bring it back. */
export class UnusableTable extends InvalidTable {}
/** A model has a bookmark, but one of its tables is gone. */
export class LostTables extends Error {}
/** A row violates a deferred foreign key, which the database would report only at the commit. */
export class MissingParent extends Error {}
shareClasses({ InvalidTable, UnusableTable, LostTables, MissingParent });

/** Finds the database's error among an error and its causes. */
function databaseError(error: unknown): { code: string; message: string; file?: unknown } {
  let cause = error;
  for (let depth = 0; depth < CAUSES && typeof cause === "object" && cause !== null; depth++) {
    const { code, errcode, file, message: text, cause: next } = cause as Record<string, unknown>;
    const message = String(text);
    if (typeof code === "string" && (SQLSTATE.test(code) || code.startsWith("SQLITE_"))) return { code, message, file };
    if (code === "ERR_SQLITE_ERROR") {
      const name = SQLITE_NAMES[Number(errcode) & 0xff] ?? errcode;
      return { code: `SQLITE_${name}`, message };
    }
    cause = next;
  }
  return { code: "", message: "" };
}

/** Returns the SQLSTATE or the name of the SQLite code of an error or its causes, or else an empty string. */
export const databaseCode = (error: unknown): string => databaseError(error).code;

/** Returns whether a transaction has failed to serialize. */
export const isConflict = (error: unknown): boolean => databaseCode(error) === "40001";

export function violatedKey(error: unknown): "foreign" | "unique" | undefined {
  const { code, message } = databaseError(error);
  const text = code.startsWith("SQLITE_CONSTRAINT") ? message : code; // ON DELETE RESTRICT has no code of its own
  if (error instanceof MissingParent || /^23503|^23001|FOREIGN KEY constraint/.test(text)) return "foreign";
  return /^23505|^23P01|UNIQUE constraint/.test(text) ? "unique" : undefined;
}

/**
 * Returns false if the database rejected a statement's values, true for its other errors, or undefined if the error
 * does not say. `ifAborted` is the result if it says only that an earlier error has aborted the transaction.
 */
export function blamesDatabase(error: unknown, { ifAborted }: { ifAborted: boolean }): boolean | undefined {
  const { code, message, file } = databaseError(error);
  if (code === IN_FAILED_TRANSACTION) return ifAborted;
  if (code.startsWith("SQLITE_") && EVENT_SQLITE_MESSAGES.test(message)) return false;
  if (VALUE_PARSER_FILES.test(String(file))) return false;
  return code ? !EVENT_SQLSTATES.test(code) && !EVENT_SQLITE_CODES.test(code) : undefined;
}
