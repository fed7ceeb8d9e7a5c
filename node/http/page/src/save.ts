/** Saves events as a file for `annal import`. */
import { callText, type StoredEvent } from "./api";

/** Returns the event's line. The node's JSON is never parsed, because that would reorder keys and change escapes. */
async function lineOf({ position, erased }: StoredEvent): Promise<string> {
  const response = await callText("read_event", { position });
  const members = response.slice(
    response.indexOf("{", 1) + 1,
    response.lastIndexOf("}", response.lastIndexOf('"head"')),
  );
  // The first match is the event's own field, which precedes all text.
  const withTime = members.replace(/"created":\s*(\d+)/, (_, nanoseconds: string) => {
    const digits = nanoseconds.padStart(10, "0");
    const seconds = new Date(Number(digits.slice(0, -9)) * 1000).toISOString().slice(0, 19);
    return `"created":"${seconds}.${digits.slice(-9, -3)}Z","created_nanoseconds":${Number(digits.slice(-3))}`;
  });
  return `{${withTime}${erased ? ',"erased":true' : ""}}\n`;
}

/** Saves the events oldest first, whatever order they are shown in. */
export async function save(events: StoredEvent[]): Promise<void> {
  const lines = await Promise.all([...events].sort((one, other) => one.position - other.position).map(lineOf));
  const link = document.createElement("a");
  link.href = URL.createObjectURL(new Blob(lines));
  link.download = "events.ndjson";
  link.click();
  URL.revokeObjectURL(link.href);
}
