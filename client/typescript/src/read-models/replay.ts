/**
 * Finds the events that a read model must apply again after a truncation, an undelete or an erasure.
 *
 * Every read includes the notification at `position`.
 */

import type { Client } from "../client.js";
import { AccessDenied, InvalidArgument, StreamNotFound } from "../errors.js";
import type { Life, StoredEvent } from "../events.js";
import { matches, nameList, type Query, withinStream } from "../query.js";

const NAMES_MAX = 1024; // in one query
const GAP_MAX = 50; // one read covers erased positions that are at most this far apart

type Origins = Map<number, { stream: string; version: number }>;

/** Returns the stream and version of each event at these positions that matches the query. */
export async function origins(client: Client, query: Query, at: Iterable<number>, position: number): Promise<Origins> {
  const wanted = new Set(at);
  const ranges: { after: number; to: number }[] = [];
  for (const one of [...wanted].sort((a, b) => a - b)) {
    const last = ranges.at(-1);
    if (last && one - last.to <= GAP_MAX) last.to = one;
    else ranges.push({ after: one - 1, to: one });
  }
  const found: Origins = new Map();
  for (const range of ranges) {
    for await (const event of client.read(query, { ...range, limit: range.to - range.after, consistency: position }))
      if (wanted.has(event.position)) found.set(event.position, { stream: event.stream, version: event.version });
  }
  return found;
}

/** Returns the streams in which a notification may affect a model with this query. */
export async function streamsOf(client: Client, query: Query, life: Life, position: number): Promise<string[]> {
  if (life.what !== "erased") return [life.stream];
  // The erasure may have removed the tags by which an event matched.
  const untagged = [query].flat().map(({ tags: _tags, ...rest }) => rest);
  const found = await origins(client, untagged, life.positions ?? [], position);
  return [...new Set(Array.from(found.values(), ({ stream }) => stream))];
}

/** Returns the events of these streams that match the query, in log order. */
export async function eventsOf(
  client: Client,
  query: Query,
  streams: readonly string[],
  position: number,
  asOf = 0, // the events reflect all erasures up to here
): Promise<StoredEvent[]> {
  const found = new Map<number, StoredEvent>();
  for (const item of [query].flat()) {
    const { types, tags } = item;
    const names = streams.filter((stream) => withinStream(item, stream).length > 0);
    const used = [types, tags].flatMap((part) => (part === undefined ? [] : nameList(part, ""))).length;
    const [what, room] =
      used < NAMES_MAX ? [{ ...(types && { types }), ...(tags && { tags }) }, NAMES_MAX - used] : [{}, NAMES_MAX];
    for (let first = 0; first < names.length; first += room) {
      const some = { ...what, streams: names.slice(first, first + room) };
      for await (const event of client.read(some, { to: position, consistency: Math.max(position, asOf) }))
        if (matches(query, event)) found.set(event.position, event);
    }
  }
  return [...found.values()].sort((a, b) => a.position - b.position);
}

/** Returns whether this text, which can be anything, names a readable stream with an event that matches the query. */
export async function hasEvents(client: Client, query: Query, name: string, position: number): Promise<boolean> {
  try {
    return position > 0 && (await eventsOf(client, query, [name], position)).length > 0;
  } catch (error) {
    if (error instanceof InvalidArgument || error instanceof AccessDenied) return false;
    throw error;
  }
}

/** Returns whether a stream with this name has ever existed, among those that the client may read. */
export async function isStream(client: Client, name: string | null): Promise<boolean> {
  try {
    return Boolean(name && (await client.streamInfo(name)));
  } catch (error) {
    if ([StreamNotFound, InvalidArgument, AccessDenied].some((kind) => error instanceof kind)) return false;
    throw error;
  }
}

/** Returns whether an earlier event of the same stream was truncated, deleted or erased. */
export async function followsGap(client: Client, { stream, version, position }: StoredEvent): Promise<boolean> {
  let count = 0;
  for await (const earlier of client.read(stream, { to: version - 1, consistency: position }))
    if (earlier.erased || earlier.version !== ++count) return true;
  return count < version - 1;
}
