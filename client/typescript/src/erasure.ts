// Erasures: what is to be erased, what was, and how far the nodes are with it.

import type { Answer } from "./connection/requests.js";
import { InvalidArgument } from "./errors.js";
import { idFromBytes, idToBytes } from "./ids.js";
import { refuseUnknown, wholeNumber } from "./options.js";
import { serializable, toBytes } from "./payload.js";
import { checkErasable, type Query, queryParam } from "./query.js";
import { warn } from "./warnings.js";

/**
 * Selects the events to erase: by a query and the position `until`, which a dry run supplies, or by positions, IDs, or
 * versions of a stream.
 */
export type ToErase =
  | { query: Query; until?: number }
  | { positions: readonly number[] }
  | { ids: readonly string[] }
  | { stream: string; versions: readonly number[] };

export type ErasedField = "data" | "metadata" | "tags";

export interface HowToErase {
  /** The fields to erase. The default is data, metadata and tags, or none with a mask. */
  fields?: readonly ErasedField[];
  /**
   * JSON paths and their placeholders, as in `{ "data.sender.name": "erased" }`. Only these values are overwritten. If the
   * mask does not fit an event or matches none, erase() throws InvalidArgument and erases nothing.
   */
  mask?: Readonly<Record<string, unknown>>;
  /** New data for the events, instead of empty data. */
  replacement?: unknown;
  /** Stored permanently, so it must not contain personal data. */
  reason?: string;
  /** Keeps the streams' snapshots. By default they are erased too, because they may contain the same data. */
  keepSnapshots?: boolean;
  /** Only reports what would be erased. */
  dryRun?: boolean;
}

/** What was erased, or what a dry run would erase. */
export interface Erasure {
  /** The erasures' numbers. A query that matches thousands of events creates several, and a dry run none. */
  erasures: number[];
  events: number;
  /** For each path of a mask, the number of selected events that contain it. */
  masked?: Record<string, number>;
  /** The number of streams whose snapshots were erased. */
  snapshots: number;
  /** The position at which the erasure takes effect, or 0 if nothing was erased. */
  position: number;
  /** For a query: the last position that it covers. */
  until: number | undefined;
  /** Names that stay readable, up to 100 per erasure. Check them for personal data. */
  streams: string[];
  types: string[];
  /** The requested events that do not exist. */
  missing: (number | string)[];
  /**
   * Truncated streams whose snapshots remain, and may include selected events that were garbage-collected. To erase the
   * snapshots of such a stream, erase its version 1.
   */
  unverifiedSnapshots: string[];
  /** Whether that list is incomplete, because a request for it failed or an older release became the leader. */
  moreUnverified: boolean;
}

/** One node's progress with an erasure. The fields are undefined if the node did not respond. */
export interface ErasureNode {
  id: number;
  hidden: boolean | undefined;
  removed: boolean | undefined;
  scrubbed: boolean | undefined;
  /** When the node responded, in nanoseconds since the Unix epoch. */
  atNs: bigint | undefined;
}

export interface ErasureStatus {
  erasure: number;
  position: number;
  createdNs: bigint;
  events: number;
  snapshots: number;
  /** A mask adds "mask", which the type omits so that older programs compile. To test for it, cast to `string[]`. */
  fields: ErasedField[];
  reason: string;
  nodes: ErasureNode[];
  /** Known backups that still contain the erased data. */
  olderBackups: { node: number; position: number; atNs: bigint }[];
  /** The positions of the erased events. Set only if you request a single erasure. */
  positions: number[] | undefined;
}

const WAYS = ["query", "query,until", "positions", "ids", "stream,versions"];

/** Rejects an undefined mask, which would erase everything, and a placeholder that JSON would omit with its path. */
function maskToWire({ mask, fields = [], replacement }: HowToErase): { fields: string[]; replacement: Uint8Array } {
  if (typeof mask !== "object" || mask === null || Array.isArray(mask)) {
    throw new TypeError(`'mask' must be an object with paths and placeholders, such as { "data.name": null }`);
  }
  if (replacement !== undefined) {
    throw new TypeError("'mask' cannot be combined with 'replacement', which replaces all data");
  }
  for (const [path, placeholder] of Object.entries(mask)) {
    if (JSON.stringify(placeholder) === undefined) {
      throw new TypeError(`the placeholder of '${path}' must be a JSON value, such as null`);
    }
  }
  return { fields: [...fields, "mask"], replacement: toBytes(mask) };
}

export function eraseToWire(which: ToErase, how: HowToErase): Record<string, unknown> {
  refuseUnknown(which, ["query", "until", "positions", "ids", "stream", "versions"], "erase()");
  const given = Object.keys(which).filter((name) => which[name as keyof ToErase] !== undefined);
  if (!WAYS.includes(given.sort().join())) {
    throw new TypeError(
      "erase() requires exactly one of { query, until? }, { positions }, { ids } or { stream, versions }",
    );
  }
  refuseUnknown(how, ["fields", "mask", "replacement", "reason", "keepSnapshots", "dryRun"], "erase()");
  const { fields, reason, keepSnapshots, dryRun } = how;
  if ("fields" in how && !Array.isArray(fields)) {
    throw new TypeError(
      `'fields' cannot be ${fields}; list the fields to erase, or omit it to erase data, metadata and tags`,
    );
  }
  const replacement = how.replacement === undefined ? undefined : toBytes(how.replacement);
  const what = "mask" in how ? maskToWire(how) : { fields, replacement };
  const request = { ...what, reason, keep_snapshots: keepSnapshots, dry_run: dryRun };
  if ("query" in which) {
    checkErasable(which.query);
    const until = which.until === undefined ? undefined : wholeNumber(which.until, "until");
    return { ...request, ...queryParam(which.query), until };
  }
  if ("ids" in which) return { ...request, ids: which.ids.map(idToBytes) };
  const whole = (numbers: readonly number[], what: string) => numbers.map((each) => wholeNumber(each, what));
  if ("positions" in which) return { ...request, positions: whole(which.positions, "a position") };
  return { ...request, stream: which.stream, versions: whole(which.versions, "a version") };
}

/** Warns of a mask's paths that no event contains. Unless this is only a dry run, rejects a mask with no others. */
function checkMatches({ masked = {}, events }: Erasure, isDryRun: boolean): void {
  const unmatched = Object.keys(masked).filter((path) => masked[path] === 0);
  if (unmatched.length === 0 || events === 0) return;
  const problem = `no selected event contains '${unmatched.join("' or '")}'`;
  if (unmatched.length === Object.keys(masked).length && !isDryRun) {
    throw new InvalidArgument(
      `${problem}, so nothing was erased; check the mask's paths, or ` +
        "if the values were in truncated or deleted events, erase those by version, without a mask",
      { argument: "mask" },
    );
  }
  warn(`erase(): ${problem}`);
}

/** Sends a request for each page of events. A mask is first tried on all pages, so that a mistake erases nothing. */
export async function erasePages(
  request: Record<string, unknown>,
  send: (request: Record<string, unknown>, needs: string) => Promise<Answer>,
): Promise<Answer[]> {
  const isMask = Array.isArray(request.fields) && request.fields.includes("mask");
  const needs = isMask ? "erase_mask" : "erase";
  const sendAll = async (first: Record<string, unknown>): Promise<Answer[]> => {
    const answers = [await send(first, needs)];
    for (let last = answers[0]; (last?.next ?? null) !== null; last = answers.at(-1)) {
      answers.push(await send({ ...first, from: last.next, until: last.until }, needs));
    }
    return answers;
  };
  if (!isMask) return sendAll(request);
  const preview = await sendAll({ ...request, dry_run: true });
  checkMatches(readErasure(preview), Boolean(request.dry_run));
  return request.dry_run ? preview : sendAll(request);
}

/** Combines the responses to all requests of one erase() call. `pages` only list unverified snapshots. */
export function readErasure(answers: readonly Answer[], pages: readonly Answer[] = []): Erasure {
  const sum = (name: string) => answers.reduce((before, answer) => before + answer[name], 0);
  const count = (path: string): number => answers.reduce((before, answer) => before + answer.masked[path], 0);
  const names = (kind: string, of = answers) => [...new Set<string>(of.flatMap((each) => each.remains[kind] ?? []))];
  return {
    erasures: answers.map((answer) => answer.erasure).filter((number) => number !== null),
    events: sum("events"),
    masked: Object.fromEntries(Object.keys(answers[0].masked ?? {}).map((path) => [path, count(path)])),
    snapshots: sum("snapshots"),
    position: Math.max(...answers.map((answer) => Number(answer.position ?? 0))),
    until: answers.at(-1).until ?? undefined,
    streams: names("streams"),
    types: names("types"),
    missing: (answers[0].missing ?? []).map((each: unknown) => (each instanceof Uint8Array ? idFromBytes(each) : each)),
    unverifiedSnapshots: names("unverified_snapshots", [...answers, ...pages]),
    moreUnverified: pages.some((page) => page.remains.next_unverified === undefined),
  };
}

export function readErasureStatus(answer: Answer): ErasureStatus {
  const { erasure, position, events, snapshots, fields, reason, positions } = answer;
  const time = (ns: unknown) => BigInt(ns as bigint);
  return serializable({
    ...{ erasure, position, events, snapshots, fields, reason, positions },
    createdNs: time(answer.created),
    nodes: answer.nodes.map(({ id, hidden, removed, scrubbed, at }: Answer) =>
      serializable({
        id,
        hidden: hidden ?? undefined,
        removed: removed ?? undefined,
        scrubbed: scrubbed ?? undefined,
        atNs: at === null ? undefined : time(at),
      }),
    ),
    olderBackups: answer.older_backups.map(({ node, position, at }: Answer) =>
      serializable({ node, position, atNs: time(at) }),
    ),
  });
}
