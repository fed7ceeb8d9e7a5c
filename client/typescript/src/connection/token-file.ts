/** The URL option `token_file`: a token that another program renews. */

import { readFileSync } from "node:fs";

const TOKEN_BYTES_MAX = 8192;
const TEMPORARY_REASONS: readonly unknown[] = ["unknown_key", "expired", "not_yet_valid"];

/** Returns whether the reason for a JWT's rejection is temporary. After a revocation, a missing account is not. */
export function mayPass(reason: unknown, wasRevoked: boolean): boolean {
  return TEMPORARY_REASONS.includes(reason) || (reason === "no_account" && !wasRevoked);
}

/** Returns the file's token, or throws an error that does not quote the contents. */
export function readToken(path: string): string {
  let data: Buffer;
  try {
    data = readFileSync(path);
  } catch (error) {
    throw new Error(`cannot read the token file ${path}: ${(error as NodeJS.ErrnoException).code}`);
  }
  const token = data.toString(data[0] === 0xff ? "utf16le" : "utf8").trim(); // also removes a byte order mark
  if (token.length > TOKEN_BYTES_MAX || !/^[!-~]+$/.test(token)) {
    throw new Error(`the token file ${path} must contain one token of at most ${TOKEN_BYTES_MAX} bytes`);
  }
  return token;
}
