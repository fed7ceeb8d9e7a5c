/**
 * Finds the settings in the `schema` of a PostgreSQL model, such as a time zone.
 *
 * A session's settings are missing on the pool's other connections, after a reconnect and behind a pooler. So each
 * transaction makes them again, for itself alone.
 */

import { statementsOf } from "./initial-rows.js";

const SET = /^SET\s+(?!\s|LOCAL\b|TRANSACTION\b|CONSTRAINTS\b)(?:SESSION\s+(?!\s|AUTHORIZATION\b))?/i;
const RESET = /^RESET\s+(TIME\s+ZONE|SESSION\s+AUTHORIZATION|[\w."]+)/i;
const SET_CONFIG = /^(SELECT\s+(?:pg_catalog\.)?set_config\s*\([^()]*,\s*)false\s*\)\s*$/i;
// These take effect before a transaction's first statement, or cannot be repeated on their own.
const UNREPEATABLE = /^(SET\s+(SESSION\s+)?(CHARACTERISTICS\b|default_transaction_)|RESET\s+ALL\b)/i;
const NESTED_CALL = /\bset_config\s*\((?!(?:[^()]|\([^()]*\))*,\s*true\s*\))/i;
const NESTED_SET =
  /(?:;|\b(?:EXECUTE\s+(?:format\s*\(\s*)?|AS\s+)(?:'|\$\w*\$)|\b(?:BEGIN|THEN|ELSE|LOOP))\s*SET\s+(?!\s|LOCAL\b|CONSTRAINTS\b)/i;
const COMMENT = /--.*|\/\*[\s\S]*?\*\//g;
const RUNS_CODE = /^(DO|SELECT|WITH|CALL|INSERT\b[\s\S]*\bSELECT)\b/i;
const ROUTINE = /^CREATE\s+(OR\s+REPLACE\s+)?(FUNCTION|PROCEDURE)\b/i;
const SEARCH_PATH = /^(SET LOCAL (search_path|SCHEMA)\b|SELECT[^']*'search_path')/i;

export interface Settings {
  /** With settings that end with its transaction, unless it commits. */
  schema: string;
  /** They make the settings for one transaction. Each ends with a semicolon. */
  statements: string;
  /** Those of them that set the search path. */
  searchPath: string;
}

/** Returns the statement that makes this setting for one transaction, or undefined if it is no setting. */
function forTransaction(text: string, code: string, mayBeCalled: boolean): string | undefined {
  if (!UNREPEATABLE.test(code)) {
    const [set, reset, call] = [SET.exec(code)?.[0], RESET.exec(code)?.[1], SET_CONFIG.exec(code)?.[1]];
    if (set) return `SET LOCAL ${text.slice(set.length)}`;
    if (reset) return `SET LOCAL ${reset} ${/\s/.test(reset) ? "DEFAULT" : "TO DEFAULT"}`;
    if (call) return `${text.slice(0, call.length)}true${text.slice(call.length + "false".length)}`;
    const mayRun = RUNS_CODE.test(code) || (mayBeCalled && ROUTINE.test(code));
    const body = text.replace(COMMENT, " ");
    if (!(mayRun && (NESTED_CALL.test(body) || NESTED_SET.test(body)))) return undefined;
  }
  throw new TypeError(
    `\`schema\` makes a setting that a new connection would lack, in '${text.replace(/\s+/g, " ").slice(0, 80)}'; ` +
      "use a plain SET statement, or ALTER ROLE … SET for the defaults of transactions",
  );
}

/** Throws a TypeError if a setting cannot be made for one transaction. */
export function settingsOf(schema: string): Settings {
  const settings = [];
  let [rewritten, copied, commits] = ["", 0, false];
  const calls = [...statementsOf(schema)].some(([code]) => RUNS_CODE.test(code) && !SET_CONFIG.test(code));
  for (const { 0: code, index } of statementsOf(schema)) {
    commits ||= /^(COMMIT|END)\b/i.test(code);
    const setting = forTransaction(schema.slice(index, index + code.length), code, calls);
    if (!setting) continue;
    settings.push(`${setting}\n;`); // the statement can end with a comment
    [rewritten, copied] = [rewritten + schema.slice(copied, index) + setting, index + code.length];
  }
  return {
    schema: commits ? schema : rewritten + schema.slice(copied),
    statements: settings.join(""),
    searchPath: settings.filter((one) => SEARCH_PATH.test(one)).join(""),
  };
}
