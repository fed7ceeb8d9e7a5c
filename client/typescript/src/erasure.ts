// Erasures: what is to be erased, what was, and how far the nodes are with it.

import type { Answer } from "./connection/requests.js";
import { AnnalError, InvalidArgument } from "./errors.js";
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
   * mask does not fit an event, or this client could not decode a masked event, erase() throws InvalidArgument.
   */
  mask?: Readonly<Record<string, unknown>>;
  /** Declares that events may lack the mask's paths. */
  allowAbsent?: boolean;
  /** Accepts that a writer's own tag keeps a masked value. */
  allowTagCopies?: boolean;
  /** Erases snapshots even if they are a truncated stream's only state. */
  allowStateLoss?: boolean;
  /** Accepts the snapshots in `unverifiedSnapshots`, which stay. */
  allowUnverified?: boolean;
  /** New data for the events, instead of empty data. If this client could not decode it, erase() throws InvalidArgument. */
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
  /** In a dry run, why the node or this client would reject the erasure. */
  rejection?: string;
  /** The number of streams whose snapshots were erased. */
  snapshots: number;
  /** The position at which the erasure takes effect, or 0 if nothing was erased. */
  position: number;
  /** For a query: the last position that it covers. */
  until: number | undefined;
  /** Names that stay readable, up to 100. Check them for personal data. */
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

/** The default for a query, which can select millions of events. */
export const QUERY_TIMEOUT_MS = 600_000;
/** A cheap read that needs a quorum and the same grant as such an erasure, so an outage ends it within the usual timeout. */
export const QUORUM_PROBE = ["erasure_list", { from: 2 ** 32 - 1, consistency: "linearizable" }] as const;
const ALLOWANCES = ["allowAbsent", "allowTagCopies", "allowStateLoss", "allowUnverified"];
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
  refuseUnknown(how, ["fields", "mask", ...ALLOWANCES, "replacement", "reason", "keepSnapshots", "dryRun"], "erase()");
  const { fields, reason, keepSnapshots, dryRun } = how;
  if (how.allowAbsent && !("mask" in how)) throw new TypeError("'allowAbsent' requires 'mask'");
  if ("fields" in how && !Array.isArray(fields)) {
    throw new TypeError(
      `'fields' cannot be ${fields}; list the fields to erase, or omit it to erase data, metadata and tags`,
    );
  }
  const replacement = how.replacement === undefined ? undefined : toBytes(how.replacement);
  const what = "mask" in how ? maskToWire(how) : { fields, replacement };
  const request = {
    ...what,
    reason,
    keep_snapshots: keepSnapshots,
    dry_run: dryRun,
    allow_absent: how.allowAbsent ?? false, // always sent, so that a leader without the checks rejects the request
    allow_tag_copies: how.allowTagCopies,
    allow_state_loss: how.allowStateLoss,
    allow_unverified: how.allowUnverified,
  };
  if ("query" in which) {
    const until = which.until === undefined ? undefined : wholeNumber(which.until, "until");
    return { ...request, ...queryParam(which.query), until };
  }
  if ("ids" in which) return { ...request, ids: which.ids.map(idToBytes) };
  const whole = (numbers: readonly number[], what: string) => numbers.map((each) => wholeNumber(each, what));
  if ("positions" in which) return { ...request, positions: whole(which.positions, "a position") };
  return { ...request, stream: which.stream, versions: whole(which.versions, "a version") };
}

/** Sends an erasure. With `findProblem`, a dry run comes first, whose samples that function tries on the client's codecs. */
export async function sendErasure(
  request: Record<string, unknown>,
  send: (request: Record<string, unknown>) => Promise<Answer>,
  findProblem?: (samples: number[]) => Promise<string | undefined>,
): Promise<Erasure> {
  let answer = await send(findProblem ? { ...request, dry_run: true } : request);
  const problem = await findProblem?.(answer.remains.samples ?? []);
  if (request.dry_run) {
    answer.remains.rejection = [answer.remains.rejection, problem].filter(Boolean).join(". Also, ") || undefined;
    if (answer.remains.rejection) warn(`erase(): this erasure would be rejected: ${answer.remains.rejection}`);
  } else if (problem) {
    throw new InvalidArgument(problem, { argument: answer.masked ? "mask" : "replacement" });
  } else if (findProblem) {
    answer = await send(request);
  }
  const pages: Answer[] = [];
  for (let last = answer; last.remains.next_unverified; last = pages.at(-1)) {
    try {
      pages.push(await send({ ...request, dry_run: true, unverified_from: last.remains.next_unverified }));
    } catch (error) {
      if (!(error instanceof AnnalError)) throw error;
      pages.push({ remains: {} }); // the erasure has happened, so only its list is reported as incomplete
    }
  }
  return readErasure(answer, pages);
}

/** Converts a response. `pages` continue its list of unverified snapshots. */
function readErasure(answer: Answer, pages: readonly Answer[]): Erasure {
  const { streams, types, unmatched, rejection, streams_losing_state: streamsLosingState = [] } = answer.remains;
  const unverified = [answer, ...pages].flatMap((each) => each.remains.unverified_snapshots ?? []);
  return {
    erasures: answer.erasures ?? (answer.erasure === null ? [] : [answer.erasure]),
    events: answer.events,
    masked: { ...answer.masked },
    ...(unmatched !== undefined && { unmatched }),
    ...(rejection !== undefined && { rejection }),
    snapshots: answer.snapshots,
    streamsLosingState,
    position: Number(answer.position ?? 0),
    until: answer.until ?? undefined,
    streams,
    types,
    missing: (answer.missing ?? []).map((each: unknown) => (each instanceof Uint8Array ? idFromBytes(each) : each)),
    unverifiedSnapshots: [...new Set<string>(unverified)],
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
