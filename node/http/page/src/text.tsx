/** How text from events, numbers and times are shown. Text stays text: what a browser would hide or obey is spelt out. */
import { h } from "preact";
import { toNumber } from "./json";

// Control characters, and those that turn or hide what stands around them. The joiner of emoji is none of them.
const UNSEEN = /(?![\t\n\u200d])[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/u;

function nameOf(character: string): string {
  return `U+${(character.codePointAt(0) ?? 0).toString(16).toUpperCase().padStart(4, "0")}`;
}

/** Text of unknown origin. */
export function Plain({ text }: { text: string }): JSX.Element {
  const parts: (string | JSX.Element)[] = [];
  let rest = text;
  for (let unseen = rest.match(UNSEEN); unseen !== null; unseen = rest.match(UNSEEN)) {
    const at = unseen.index ?? 0;
    parts.push(rest.slice(0, at), <span class="unseen">{nameOf(unseen[0])}</span>);
    rest = rest.slice(at + unseen[0].length);
  }
  return (
    <bdi>
      {parts}
      {rest}
    </bdi>
  );
}

export function milliseconds(nanoseconds: unknown): number {
  return toNumber(nanoseconds) / 1e6;
}

const AGES: [number, string][] = [
  [86_400, "d"],
  [3600, "h"],
  [60, "min"],
  [1, "s"],
];

/** 95 → "1 min" */
export function duration(seconds: number): string {
  const [size, unit] = AGES.find(([least]) => seconds >= least) ?? [1, "s"];
  return `${Math.floor(Math.max(seconds, 0) / size)} ${unit}`;
}

/** Returns all units of a duration: 90 → "1 min 30 s". */
export function exactDuration(seconds: number): string {
  let rest = seconds;
  const parts = AGES.flatMap(([size, unit]) => {
    const whole = Math.floor(rest / size);
    rest -= whole * size;
    return whole > 0 ? [`${count(whole)} ${unit}`] : [];
  });
  return parts.join(" ");
}

/** Returns "UTC", "UTC-5" or "UTC+5:30". */
function zoneOf(offsetMinutes: number): string {
  const [hours, minutes] = [Math.floor(Math.abs(offsetMinutes) / 60), Math.floor(Math.abs(offsetMinutes) % 60)];
  if (offsetMinutes === 0) return "UTC";
  return `UTC${offsetMinutes < 0 ? "-" : "+"}${hours}${minutes > 0 ? `:${String(minutes).padStart(2, "0")}` : ""}`;
}

/** Shows a timestamp in the browser's time zone, with the offset that was in effect then. `precise` adds milliseconds. */
export function Time({ created, precise }: { created: unknown; precise?: boolean }): JSX.Element {
  const date = new Date(milliseconds(created));
  const offsetMinutes = -date.getTimezoneOffset();
  const local = new Date(date.getTime() + offsetMinutes * 60_000).toISOString();
  return (
    <time dateTime={date.toISOString()} title={date.toISOString()}>
      {local.slice(0, 10)} {local.slice(11, precise ? 23 : 19)} {zoneOf(offsetMinutes)}
    </time>
  );
}

export function count(value: number): string {
  return Math.round(value).toLocaleString("en").replaceAll(",", "\u202f");
}

export function bytes(value: number): string {
  return value >= 2 ** 30 ? `${(value / 2 ** 30).toFixed(1)} GiB` : `${Math.round(value / 2 ** 20)} MiB`;
}

/** Returns "1 event" or "2 events". */
export function counted(value: number, noun: string): string {
  return `${count(value)} ${noun}${value === 1 ? "" : "s"}`;
}

export function Problem({ text }: { text: string }): JSX.Element | null {
  if (text === "") return null;
  return (
    <p class="problem" role="alert">
      <Plain text={text} />
    </p>
  );
}

/** Shows how the last action ended. It stays in view, because the button may be far down the page. */
export function Outcome({ failure, result }: { failure: string; result: string }): JSX.Element {
  return (
    <div class="outcome">
      <Problem text={failure} />
      <p class="good" role="status">
        {result}
      </p>
    </div>
  );
}
