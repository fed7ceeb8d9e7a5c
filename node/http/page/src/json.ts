/** Works on JSON as text, because JSON.parse rounds numbers, reorders keys and drops repeated ones. */

/** Matches a string, and captures it for `split`. A cut-off one matches too, or each of its quotes would start a scan. */
export const STRING = /("[^"\\]*(?:\\.[^"\\]*)*"?)/;
/** Matches a string, a number, a literal, or the start of an object or array. */
const START = new RegExp(String.raw`${STRING.source}|[[{]|[^\s"[\]{},:]+`, "g");

/** Returns the start and the end of the next value at or after `from`. */
function nextValue(json: string, from: number): [number, number] {
  START.lastIndex = from;
  const first = START.exec(json);
  if (first === null) return [json.length, json.length];
  let at = START.lastIndex;
  for (
    let depth = first[0] === "[" || first[0] === "{" ? 1 : 0, isQuoted = false;
    depth > 0 && at < json.length;
    at++
  ) {
    const character = json[at];
    if (character === "\\") at++;
    else if (character === '"') isQuoted = !isQuoted;
    else if (!isQuoted && (character === "[" || character === "{")) depth++;
    else if (!isQuoted && (character === "]" || character === "}")) depth--;
  }
  return [first.index, at];
}

/** Parses a response. Each `data` and `metadata` in it becomes a string with the stored JSON. */
export function parseResponse(text: string): unknown {
  const payload = /[{,]\s*"(?:data|metadata)"\s*:/g; // cannot match within a string, whose quotes are escaped
  let [quoted, done] = ["", 0];
  while (payload.test(text)) {
    const [start, end] = nextValue(text, payload.lastIndex);
    quoted += text.slice(done, start) + JSON.stringify(text.slice(start, end));
    done = payload.lastIndex = end;
  }
  return JSON.parse(quoted + text.slice(done));
}

/** Returns the members of an object or array, in their order, with each value as JSON. A scalar has none. */
export function membersOf(json: string): [key: string, json: string][] {
  const parts: string[] = [];
  if (!/^[[{]/.test(json)) return [];
  for (let [start, end] = nextValue(json, 1); end < json.length; [start, end] = nextValue(json, end))
    parts.push(json.slice(start, end));
  if (json.startsWith("[")) return parts.map((part, at) => [String(at), part]);
  return parts.flatMap((part, at) => (at % 2 === 1 ? [[JSON.parse(parts[at - 1] as string), part]] : []));
}

/** Replaces the optional escapes, such as \u00e9, with their characters. The JSON may be cut off. */
export function unescaped(json: string): string {
  return json.replace(/(?:\\u[\da-fA-F]{4})+|\\[\\/]/g, (run) => JSON.stringify(JSON.parse(`"${run}"`)).slice(1, -1));
}
