// Erasures: what is to be erased, what was, and how far the nodes are with it.

import type { Answer } from "./connection/requests.js";
import { InvalidArgument } from "./errors.js";
import { idFromBytes, idToBytes } from "./ids.js";
import { refuseUnknown, wholeNumber } from "./options.js";
import { serializable, toBytes } from "./payload.js";
import { type Query, queryParam } from "./query.js";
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

/** An erasure's status lists "mask" if it has a mask. To erase with a mask, use the option `mask`. */
export type ErasedField = "data" | "metadata" | "tags" | "mask";

export interface HowToErase {
  /** The fields to erase. The default is data, metadata and tags, or none with a mask. */
  fields?: readonly ErasedField[];
  /**
   * JSON paths and their placeholders, as in `{ "data.sender.name": "erased" }`. Only these values are overwritten. If the
   * mask does not fit an event or matches none, erase() throws InvalidArgument and erases nothing. It warns if any
   * event lacks a path, or if this client could not decode a masked event.
   */
  mask?: Readonly<Record<string, unknown>>;
  /** Declares that events may lack the mask's paths, which is then no error or warning. */
  allowAbsent?: boolean;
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
  /** The number of selected events that contain no path of the mask. Absent without a mask. */
  unmatched?: number;
  /** Truncated streams whose state cannot be computed without the erased snapshots. */
  streamsLosingState?: string[];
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
  /** Whether that list is incomplete, because a request for it failed. */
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
  fields: ErasedField[];
  reason: string;
  nodes: ErasureNode[];
  /** Known backups that still contain the erased data. */
  olderBackups: { node: number; position: number; atNs: bigint }[];
  /** The positions of the erased events. Set only if you request a single erasure. */
  positions: number[] | undefined;
}

const NAMES_SHOWN = 10; // in a warning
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
  refuseUnknown(how, ["fields", "mask", "allowAbsent", "replacement", "reason", "keepSnapshots", "dryRun"], "erase()");
  const { fields, reason, keepSnapshots, dryRun } = how;
  if (how.allowAbsent && !("mask" in how)) throw new TypeError("'allowAbsent' requires 'mask'");
  if ("fields" in how && !Array.isArray(fields)) {
    throw new TypeError(
      `'fields' cannot be ${fields}; list the fields to erase, or omit it to erase data, metadata and tags`,
    );
  }
  const replacement = how.replacement === undefined ? undefined : toBytes(how.replacement);
  const what = "mask" in how ? maskToWire(how) : { fields, replacement };
  const request = { ...what, reason, keep_snapshots: keepSnapshots, dry_run: dryRun };
  if ("query" in which) {
    const until = which.until === undefined ? undefined : wholeNumber(which.until, "until");
    return { ...request, ...queryParam(which.query), until };
  }
  if ("ids" in which) return { ...request, ids: which.ids.map(idToBytes) };
  const whole = (numbers: readonly number[], what: string) => numbers.map((each) => wholeNumber(each, what));
  if ("positions" in which) return { ...request, positions: whole(which.positions, "a position") };
  return { ...request, stream: which.stream, versions: whole(which.versions, "a version") };
}

/** Warns of a mask's paths that any event lacks. Unless this is only a dry run, rejects a mask that matches nothing. */
function checkMatches({ masked = {}, events, unmatched }: Erasure, isDryRun: boolean): void {
  const unused = Object.keys(masked).filter((path) => masked[path] === 0 && events > 0);
  const problems = unused.length > 0 ? [`no selected event contains '${unused.join("' or '")}'`] : [];
  if (unused.length > 0 && unused.length === Object.keys(masked).length && !isDryRun) {
    throw new InvalidArgument(
      `${problems[0]}, so nothing was erased; check the mask's paths, pass allowAbsent if they are optional, or ` +
        "if the values were in truncated or deleted events, erase those by version, without a mask",
      { argument: "mask" },
    );
  }
  for (const [path, count] of Object.entries(masked))
    if (count > 0 && count < events) problems.push(`'${path}' is absent from ${events - count} of ${events} events`);
  if (unmatched) problems.push(`no path matches ${unmatched} of ${events} events`);
  if (problems.length === 0) return;
  warn(
    `erase(): ${problems.join("; ")}. A value stays readable if it is stored under another name; ` +
      "mask former names too, and pass allowAbsent once the mask is complete",
  );
}

function warnOfStateLoss({ streamsLosingState: streams = [] }: Erasure): void {
  if (streams.length === 0) return;
  const others = streams.length > NAMES_SHOWN ? " and others (see streamsLosingState)" : "";
  warn(
    "erase(): this erasure destroys the snapshots that are the only state of truncated streams: " +
      `${streams.slice(0, NAMES_SHOWN).join(", ")}${others}; keep them with keepSnapshots, or store cleaned copies afterward`,
  );
}

/** Sends a request for each page of events. A mask is first tried on all pages, so that a mistake erases nothing. */
export async function erasePages(
  request: Record<string, unknown>,
  send: (request: Record<string, unknown>) => Promise<Answer>,
  { allowAbsent }: HowToErase,
  checkSamples: (positions: number[]) => Promise<void>,
): Promise<Answer[]> {
  const isMask = Array.isArray(request.fields) && request.fields.includes("mask");
  const sendAll = async (first: Record<string, unknown>): Promise<Answer[]> => {
    const answers = [await send(first)];
    for (let last = answers[0]; (last?.next ?? null) !== null; last = answers.at(-1)) {
      answers.push(await send({ ...first, from: last.next, until: last.until }));
    }
    return answers;
  };
  const triesFirst = isMask && !request.dry_run;
  const answers = await sendAll(triesFirst ? { ...request, dry_run: true } : request);
  const samples = answers.flatMap((answer) => answer.remains.samples ?? []);
  if (!allowAbsent) checkMatches(readErasure(answers), Boolean(request.dry_run));
  warnOfStateLoss(readErasure(answers));
  if (samples.length > 0) await checkSamples(samples);
  return triesFirst ? sendAll(request) : answers;
}

/** Combines the responses to all requests of one erase() call. `pages` only list unverified snapshots. */
export function readErasure(answers: readonly Answer[], pages: readonly Answer[] = []): Erasure {
  const sum = (name: string) => answers.reduce((before, answer) => before + answer[name], 0);
  const count = (path: string): number => answers.reduce((before, answer) => before + answer.masked[path], 0);
  const names = (kind: string, of = answers) => [...new Set<string>(of.flatMap((each) => each.remains[kind] ?? []))];
  const unmatched: number = answers.reduce((before, answer) => before + (answer.remains.unmatched ?? Number.NaN), 0);
  return {
    erasures: answers.map((answer) => answer.erasure).filter((number) => number !== null),
    events: sum("events"),
    masked: Object.fromEntries(Object.keys(answers[0].masked ?? {}).map((path) => [path, count(path)])),
    ...(!Number.isNaN(unmatched) && { unmatched }),
    snapshots: sum("snapshots"),
    streamsLosingState: names("streams_losing_state"),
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
