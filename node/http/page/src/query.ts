/** Queries as people type them, for the page and for `annal` alike: type=A,B tag=C; category=D */
import type { QueryItem } from "./api";

const PLAIN = String.raw`[^\s,;"\\=()|*]|\\.`;
const VALUE = String.raw`"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|(?!')(?:${PLAIN})+`;
const PART = new RegExp(
  String.raw`\s*(type|tag|category|stream|prefix)\s*=((?:\s*(?:${VALUE})\s*,)*\s*(?:${VALUE}))\s*(;\s*|$|(?<=\s))`,
  "uy",
);

function valuesOf(list: string): string[] {
  const values = list.match(new RegExp(VALUE, "gu")) ?? [];
  return values.map((value) => value.replace(/^(["'])(.*)\1$/su, "$2").replace(/\\(.)/gsu, "$1"));
}

/** An item has one prefix in the protocol. */
function itemsOf(parts: Record<string, string[]>): QueryItem[] {
  const { type: types, tag: tags, category: categories, stream: streams, prefix } = parts;
  const item = Object.fromEntries(Object.entries({ types, tags, categories, streams }).filter(([, names]) => names));
  return prefix ? prefix.map((stream_prefix) => ({ ...item, stream_prefix })) : [item];
}

export function parseQuery(text: string): QueryItem[] {
  if (text.trim() === "all") return [];
  const items: Record<string, string[]>[] = [{}];
  for (let at = 0; at < text.length; at = PART.lastIndex) {
    PART.lastIndex = at;
    const [, name = "", list = "", end = ""] = PART.exec(text) ?? [];
    const item = items[items.length - 1];
    if (name === "" || item === undefined)
      throw new Error(
        `At '${text.slice(at, at + 20)}': expected a part such as type=A,B tag=C; put values with special characters in quotes`,
      );
    item[name] = [...(item[name] ?? []), ...valuesOf(list)];
    if (end.startsWith(";") && PART.lastIndex < text.length) items.push({});
  }
  return items.flatMap(itemsOf);
}

function quoted(value: string): string {
  return /^[\w.:/@+-]+$/.test(value) ? value : `"${value.replace(/["\\]/g, "\\$&")}"`;
}

/** Returns a query in the notation that parseQuery reads. */
export function writeQuery(query: QueryItem[] | "all"): string {
  if (query === "all") return query;
  const items = query.map(({ types, tags, categories, streams, stream_prefix }) => {
    const prefix = stream_prefix === undefined ? undefined : [stream_prefix];
    return Object.entries({ type: types, tag: tags, category: categories, stream: streams, prefix })
      .flatMap(([part, values]) => (values ? [`${part}=${values.map(quoted).join(",")}`] : []))
      .join(" ");
  });
  return items.join("; ");
}
