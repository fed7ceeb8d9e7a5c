/** How text from events, numbers and times are shown. Text stays text: what a browser would hide or obey is spelt out. */
import { Component, h } from "preact";

const HIDDEN = String.raw`(?![\t\n])[\p{Cc}\p{Zl}\p{Zp}]|(?=\p{Cf})\p{Default_Ignorable_Code_Point}`;
/** Persian, Indic and other scripts, and emoji, are spelled with joiners and direction marks. */
const SPELLING = String.raw`(?<=[^\p{ASCII}\p{Script=Latin}\p{C}])[\u061c\u180e\u200b-\u200f]`;
/** The flag of a region, such as Scotland, is a black flag followed by tags. */
const FLAG = String.raw`(?<=\u{1f3f4}[\u{e0030}-\u{e007a}]{0,6})[\u{e0030}-\u{e007a}\u{e007f}]`;
/** Matches a character that is invisible, or that reorders the text around it. */
const UNSEEN = new RegExp(`(?=${HIDDEN})(?!${SPELLING}|${FLAG})(.)`, "su");

function nameOf(character: string): string {
  return `U+${(character.codePointAt(0) ?? 0).toString(16).toUpperCase().padStart(4, "0")}`;
}

/** Returns the text with its invisible characters spelled out. */
export function spelled(text: string): (string | JSX.Element)[] {
  return text.split(UNSEEN).map((part, at) => (at % 2 === 0 ? part : <span class="unseen">{nameOf(part)}</span>));
}

/** Shows text of unknown origin in its own direction, isolated from its neighbors. */
export function Plain({ text }: { text: string }): JSX.Element {
  return <bdi>{spelled(text)}</bdi>;
}

/** Does the same as `Plain` for a dialog or a tooltip, which cannot have markup. */
export function isolated(text: string): string {
  const parts = text.split(UNSEEN).map((part, at) => (at % 2 === 0 ? part : `<${nameOf(part)}>`));
  return /^\p{ASCII}*$/u.test(text) ? parts.join("") : `\u2068${parts.join("")}\u2069`;
}

interface ExcerptProps {
  total: number;
  first: number; // how many to show at first
  noun: string;
  show: (shown: number) => JSX.Element;
}

/** Builds only the beginning of something long, and more on request. */
export class Excerpt extends Component<ExcerptProps, { shown: number }> {
  override state = { shown: this.props.first };

  override render(): JSX.Element {
    const { total, noun, show } = this.props;
    const { shown } = this.state;
    return (
      <div>
        {show(shown)}
        {total > shown && (
          <button type="button" class="small" onClick={() => this.setState({ shown: 4 * shown })}>
            Show more ({counted(total - shown, noun)} left)
          </button>
        )}
      </div>
    );
  }
}

export function milliseconds(nanoseconds: number): number {
  return nanoseconds / 1e6;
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
export function Time({ created, precise }: { created: number; precise?: boolean }): JSX.Element {
  const date = new Date(milliseconds(created));
  const offsetMinutes = -date.getTimezoneOffset();
  const [day, time = ""] = new Date(date.getTime() + offsetMinutes * 60_000).toISOString().split("T");
  return (
    <time dateTime={date.toISOString()} title={date.toISOString()}>
      {day} {time.slice(0, precise ? 12 : 8)} {zoneOf(offsetMinutes)}
    </time>
  );
}

const TIME = /^(\d{4}-\d\d-\d\d)(?:[ T](\d\d:\d\d(?::\d\d(?:\.\d+)?)?) ?(Z|UTC)?(?:([+-])(\d\d?):?(\d\d)?)?)?$/;
/** The node takes times from 1970 until about 2262. Others are before or after all events, like these limits. */
const LATEST_MS = 9e12;

/**
 * Returns the nanoseconds of a time in ISO 8601 or as `Time` shows it, or null. Without a zone, it is local.
 * Date.parse alone accepts almost any text, and reads a date without a time as UTC.
 */
export function parseTime(text: string): number | null {
  const [, date, time = "00:00", utc, sign, hours = "", minutes = "00"] = TIME.exec(text) ?? [];
  if (!date || !new Date(date).toJSON()?.startsWith(date)) return null;
  const zone = sign ? `${sign}${hours.padStart(2, "0")}:${minutes}` : utc ? "Z" : "";
  const ms = Date.parse(`${date}T${time}${zone}`);
  return Number.isNaN(ms) ? null : Math.min(Math.max(ms, 0), LATEST_MS) * 1e6;
}

/** Returns a position that is plain digits or as `count` shows it, or null. */
export function parsePosition(text: string): number | null {
  return /^(\d+|\d{1,3}([\s,]\d{3})+)$/.test(text) ? Number(text.replace(/\D/g, "")) : null;
}

export function isId(text: string): boolean {
  return /^[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}$/i.test(text);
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

/** Stands in for data that is missing: shows why, or that it is being loaded. */
export function Pending({ problem }: { problem: string }): JSX.Element {
  return problem ? <Problem text={problem} /> : <p class="dim loading">Loading…</p>;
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
