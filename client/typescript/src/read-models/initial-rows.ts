/**
 * Finds the statements with which a read model's `schema` writes initial rows, such as a counter that starts at 0.
 *
 * The whole schema cannot run again in a rebuild's transaction, because it may commit, set pragmas or lock out queries.
 */

// A quoted name, or else a comment or a string.
const TEXT = /("[^"]*")|--[^\n]*|\/\*.*?\*\/|\bE'(?:[^'\\]|\\.|'')*'|'[^']*'|(\$\w*\$).*?\2/gis;
// The semicolons in the body of a trigger or function do not end its statement.
const STATEMENT = /CREATE\s+(?:\w+\s+){0,2}(?:TRIGGER|FUNCTION|PROCEDURE)\b[^;]*\bBEGIN\b.*?;\s*END\b|\w[^;]*/gis;
const INSERT = /^(?:INSERT(?:\s+OR\s+\w+)?|REPLACE)\s+INTO\s+((?:"[^"]*"|[^\s(),])+)/i;
const SOURCE =
  /\b(?:(?:DISTINCT|(?:EXTRACT|SUBSTRING|TRIM|OVERLAY)\s*\([\w\s]*?)\s+FROM|(?:FROM|JOIN)\s+(?![\w.]+\s*\()((?:"[^"]*"|[^\s(),])+))/gi;

/** Finds each statement, in a copy of the schema that has spaces in place of its comments and strings. */
export function statementsOf(schema: string): Iterable<RegExpExecArray> {
  return schema.replace(TEXT, (text, name) => name ?? " ".repeat(text.length)).matchAll(STATEMENT);
}

/** Yields each INSERT statement, with the tables that it writes and reads. */
export function* insertsOf(schema: string): Iterable<[statement: string, tables: string[]]> {
  for (const { 0: statement, index } of statementsOf(schema)) {
    const table = INSERT.exec(statement)?.[1];
    const sources = [...statement.matchAll(SOURCE)].flatMap(([, source]) => source ?? []);
    if (table) yield [schema.slice(index, index + statement.length), [table, ...sources]];
  }
}
