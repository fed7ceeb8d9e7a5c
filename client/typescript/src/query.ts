/** Event queries: `{ types: "OrderPlaced", tags: ["customer:7"] }`. */

import type { StoredEvent } from "./events.js";
import { refuseUnknown } from "./options.js";

/** One name, or several. */
export type Names<Name extends string = string> = Name | readonly Name[];

/** Matches the events that satisfy all given fields. An empty item matches all events. No field can be undefined. */
export interface QueryItem<Type extends string = string> {
  /** The type is one of these. */
  types?: Names<Type>;
  /** The event has all of these tags. */
  tags?: Names;
  /** The category (the stream name before the first "-") is one of these. */
  categories?: Names;
  streams?: Names;
  streamPrefix?: string;
}

/** One query item, or several of which any can match. */
export type Query<Type extends string = string> = QueryItem<Type> | readonly QueryItem<Type>[];

const PARTS = ["types", "tags", "categories", "streams", "streamPrefix"] as const;

/** @internal */
export function nameList(names: Names, what: string): string[] {
  if (typeof names !== "string" && typeof names?.[Symbol.iterator] !== "function") {
    throw new TypeError(`invalid ${what} ${JSON.stringify(names)}: expected a string or an array of strings`);
  }
  const listed = typeof names === "string" ? [names] : [...names];
  if (listed.length === 0) throw new TypeError(`${what} is empty; specify at least one name, or omit the filter`);
  for (const name of listed) {
    if (typeof name !== "string" || !name) {
      throw new TypeError(`invalid name ${JSON.stringify(name)} in ${what}: expected a non-empty string`);
    }
  }
  return listed;
}

/** Throws if a raw call's selection has an undefined value, which the encoding would omit. */
export function refuseUnset(params: Record<string, unknown>, isRead: boolean): void {
  const entries = [
    ...Object.entries(params).filter(([key]) => isRead && ["query", "prefix", "category"].includes(key)),
    ...(Array.isArray(params.query) ? params.query.flatMap((item) => Object.entries(item ?? {})) : []),
  ];
  const unset = entries.find(([, value]) => value === undefined)?.[0];
  if (unset !== undefined)
    throw new TypeError(`${unset} is undefined, so more would be selected; specify a value, or omit the key`);
}

function itemToWire(item: QueryItem): Record<string, unknown> {
  if (typeof item !== "object" || item === null) {
    throw new TypeError(`${JSON.stringify(item)} is not a query: expected { types, tags, streams }`);
  }
  refuseUnknown(item, PARTS, "a query");
  const unset = PARTS.find((name) => name in item && item[name] === undefined);
  if (unset !== undefined)
    throw new TypeError(
      `${unset} is undefined, so the query would match more events; specify a value, or omit the key`,
    );
  const { types, tags, categories, streams, streamPrefix } = item;
  const lists = { types, tags, categories, streams };
  const wire: Record<string, unknown> = {};
  for (const [name, names] of Object.entries(lists)) {
    if (names !== undefined) wire[name] = nameList(names, name);
  }
  if (streamPrefix !== undefined) wire.stream_prefix = nameList(streamPrefix, "streamPrefix")[0];
  return wire;
}

/** @internal */
export function queryToWire(query: Query): "all" | Record<string, unknown>[] {
  const items = (Array.isArray(query) ? query : [query]).map(itemToWire);
  if (items.length === 0) throw new TypeError("the query is empty; specify an item, or pass {} to select all events");
  return items.some((item) => Object.keys(item).length === 0) ? "all" : items;
}

/** @internal */
export function queryFromWire(wire: "all" | (QueryItem & { stream_prefix?: string })[]): QueryItem[] {
  if (wire === "all") return [{}];
  return wire.map(({ stream_prefix: streamPrefix, ...item }) => (streamPrefix ? { ...item, streamPrefix } : item));
}

/** @internal */
export function queryParam(query: Query | undefined): { query: unknown } {
  if (query === undefined)
    throw new TypeError("the stream or query is undefined; specify one, or pass {} to select all events");
  return { query: queryToWire(query) };
}

/** @internal */
export function targetToWire(what: string | Query | undefined): { stream: string } | { query: unknown } {
  return typeof what === "string" ? { stream: what } : queryParam(what);
}

function allows(names: Names | undefined, name: string): boolean {
  return names === undefined || nameList(names, "").includes(name);
}

/** @internal */
export function matches(
  query: Query,
  event: Pick<StoredEvent, "type" | "storedType" | "stream" | "tags">,
  ignoresTags = false,
): boolean {
  return withinStream(query, event.stream).some(
    ({ types, tags }) =>
      allows(types, event.storedType ?? event.type) &&
      (ignoresTags || !tags || nameList(tags, "").every((tag) => event.tags.includes(tag))),
  );
}

/**
 * Returns the items of a query, restricted to one stream. The result is empty if the query cannot match that stream.
 * @internal
 */
export function withinStream(query: Query, stream: string): QueryItem[] {
  const category = stream.split("-", 1)[0] as string;
  return [query]
    .flat()
    .filter((item) => allows(item.streams, stream) && allows(item.categories, category))
    .filter((item) => stream.startsWith(item.streamPrefix ?? ""))
    .map(({ types, tags }) => ({ ...(types && { types }), ...(tags && { tags }), streams: stream }));
}
