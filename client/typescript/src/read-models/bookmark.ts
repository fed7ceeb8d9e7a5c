/**
 * A read model's bookmark: "CLUSTER_ID:EPOCH:POSITION:SCOPE".
 *
 * The scope says what the model has kept up to date. It is the query as JSON, whose first item also lists the tables of
 * a ready-made model. If the query has tags, that item also counts the taggings that the model has checked. A stored
 * bookmark can lack these, or the whole scope.
 *
 * A rebuild leaves the epoch and the position 0 with the scope that it asks for, or else an empty bookmark.
 */

const FORMAT = /^(?:([0-9a-f]*):(\d+):(\d+)(?::(\[.*\]))?)?$/s;

export interface Scope {
  /** As on the wire. Without any, all events match. */
  items: Record<string, unknown>[];
  /** Sorted. Undefined if they are unknown. */
  tables: string[] | undefined;
}

export interface Bookmark {
  store: string;
  epoch: number;
  position: number;
  scope: Scope | undefined;
  taggings?: number | undefined;
}

/** Returns undefined if the text is not a bookmark. */
export function parseBookmark(text: string): Bookmark | undefined {
  const parts = FORMAT.exec(text);
  if (!parts) return undefined;
  const [, store = "", epoch = 0, position = 0, json] = parts;
  try {
    return { store, epoch: Number(epoch), position: Number(position), scope: undefined, ...(json && parseScope(json)) };
  } catch {
    return undefined;
  }
}

function parseScope(json: string): Pick<Bookmark, "scope" | "taggings"> {
  const [{ tables, taggings, ...first } = { tables: undefined, taggings: undefined }, ...others] = JSON.parse(json);
  return { scope: { items: Object.keys(first).length > 0 ? [first, ...others] : [], tables }, taggings };
}

export function formatBookmark({ store, epoch, position, scope, taggings }: Bookmark): string {
  if (!scope) return `${store}:${epoch}:${position}`;
  const { items, tables } = scope;
  const all = tables || items.length > 0 ? [{ ...items[0], tables, taggings }, ...items.slice(1)] : [];
  return `${store}:${epoch}:${position}:${JSON.stringify(all)}`;
}

function itemIncludes(wide: Record<string, unknown>, narrow: Record<string, unknown>): boolean {
  const has = (all: unknown, some: unknown) => new Set(all as string[]).isSupersetOf(new Set(some as string[]));
  return (
    ["types", "streams", "categories"].every(
      (part) => !wide[part] || (narrow[part] && has(wide[part], narrow[part])),
    ) &&
    has(narrow.tags, wide.tags) &&
    String(narrow.stream_prefix ?? "").startsWith(String(wide.stream_prefix ?? ""))
  );
}

/** Returns whether the first query keeps each item of the second, as it is or with looser parts. */
export function includes(wide: Scope["items"], narrow: Scope["items"]): boolean {
  const orAll = (items: Scope["items"]) => (items.length > 0 ? items : [{}]);
  return orAll(narrow).every((one) => orAll(wide).some((other) => itemIncludes(other, one)));
}

/** Every matching stream's name, followed by a dash, begins with one of these. */
function streamPrefixes(items: Scope["items"]): string[] {
  return (items.length > 0 ? items : [{}]).flatMap(({ streams, categories, stream_prefix = "" }) => {
    const names = streams ?? categories;
    return Array.isArray(names) ? names.map((name) => `${name}-`) : [String(stream_prefix)];
  });
}

export function mayShareStreams(ours: Scope["items"], theirs: Scope["items"]): boolean {
  const others = streamPrefixes(theirs);
  return streamPrefixes(ours).some((one) => others.some((other) => one.startsWith(other) || other.startsWith(one)));
}

/** Returns whether no instance has taken over since the model was created or rebuilt. */
export function isReset(text: string): boolean {
  return text === "" || /^[0-9a-f]*:0:0(:|$)/.test(text);
}
