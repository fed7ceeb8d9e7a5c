/** Shows and searches an event's data or metadata, as it was written. */
import { Component, h } from "preact";
import type { StoredEvent } from "./api";
import { Copy } from "./copy";
import { membersOf, STRING, unescaped } from "./json";
import { counted, Excerpt, Plain, spelled } from "./text";

const BRIEF_CHARACTERS = 160;
const DUMP_BYTES = 4096;
/** A longer text is shown in parts, and longer JSON starts folded. */
const SHOWN_CHARACTERS = 10_000;
const SHOWN_MEMBERS = 100;
const UNFOLDED_MEMBERS = 20;

function bytesOf(base64: string): Uint8Array {
  const binary = atob(base64);
  return new Uint8Array(binary.length).map((_, at) => binary.charCodeAt(at));
}

function dump(bytes: Uint8Array): string {
  const lines: string[] = [];
  for (let at = 0; at < Math.min(bytes.length, DUMP_BYTES); at += 16) {
    const row = [...bytes.slice(at, at + 16)];
    const digits = row.map((byte) => byte.toString(16).padStart(2, "0")).join(" ");
    const text = row.map((byte) => (byte >= 32 && byte < 127 ? String.fromCharCode(byte) : "·")).join("");
    lines.push(`${at.toString(16).padStart(6, "0")}  ${digits.padEnd(48)} ${text}`);
  }
  if (bytes.length > DUMP_BYTES) lines.push(`… ${bytes.length - DUMP_BYTES} more bytes`);
  return lines.join("\n");
}

/** Returns the text of the first `most` base64 characters, or null if it is not UTF-8. */
function textOf(base64: string, most = base64.length): string | null {
  try {
    const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
    return decoder.decode(bytesOf(base64.slice(0, most)), { stream: most < base64.length });
  } catch {
    return null;
  }
}

/** Shows JSON or a query. Isolates each quoted string that may be right-to-left, so that it keeps its place. */
export function QuotedText({ text }: { text: string }): JSX.Element {
  const parts = text.split(STRING).map((part) => (/[^ -\u058f]/.test(part) ? <Plain text={part} /> : spelled(part)));
  return <bdi dir="ltr">{parts}</bdi>;
}

function LongText({ text, isJson }: { text: string; isJson?: boolean }): JSX.Element {
  const show = (shown: number): JSX.Element =>
    isJson ? <QuotedText text={text.slice(0, shown)} /> : <Plain text={text.slice(0, shown)} />;
  if (text.length <= SHOWN_CHARACTERS) return show(text.length);
  return <Excerpt total={text.length} first={SHOWN_CHARACTERS} noun="character" show={show} />;
}

interface TreeProps {
  json: string;
  name?: string; // the root has none
  isSmall: boolean; // the whole payload
}

/** Shows JSON as a tree. The members of a folded object or array are not built. */
class Tree extends Component<TreeProps, { isOpen: boolean | null }> {
  override state = { isOpen: null as boolean | null };

  private toggle = (event: Event): void => this.setState({ isOpen: (event.target as HTMLDetailsElement).open });

  override render(): JSX.Element {
    const { json, name, isSmall } = this.props;
    const members = membersOf(json);
    const label = name !== undefined && (
      <span class="key">
        <LongText text={name} />:{" "}
      </span>
    );
    if (members.length === 0)
      return (
        <div>
          {label}
          <span class={json.startsWith('"') ? "is-string" : "is-literal"}>
            {json.startsWith('"') ? ['"', <LongText text={JSON.parse(json)} />, '"'] : <LongText text={json} />}
          </span>
        </div>
      );
    const isOpen = this.state.isOpen ?? (name === undefined || (isSmall && members.length <= UNFOLDED_MEMBERS));
    const show = (shown: number): JSX.Element => (
      <ul>
        {members.slice(0, shown).map(([key, member]) => (
          <li>
            <Tree json={member} name={key} isSmall={isSmall} />
          </li>
        ))}
      </ul>
    );
    return (
      <details open={isOpen} {...{ onToggle: this.toggle }}>
        <summary>
          {label}
          <span class="dim">{json.startsWith("[") ? `[${members.length}]` : `{${members.length}}`}</span>
        </summary>
        {isOpen && <Excerpt total={members.length} first={SHOWN_MEMBERS} noun="item" show={show} />}
      </details>
    );
  }
}

interface ContentProps {
  title: string;
  json: string | undefined;
  base64: string | undefined;
}

/** Shows JSON as a tree or as text, and other bytes as text or in hexadecimal. */
export class Content extends Component<ContentProps, { isText: boolean }> {
  override state = { isText: false };

  override render(): JSX.Element | null {
    const { title, json, base64 = "" } = this.props;
    const { isText } = this.state;
    const text = json ?? textOf(base64);
    if (text === "") return null;
    const folds = json !== undefined && /^[[{]/.test(json);
    return (
      <section class="content">
        <h3>
          {title} <Copy what={text === null ? `${title} as Base64` : title} text={text ?? base64} />{" "}
          {folds && (
            <button type="button" class="small" onClick={() => this.setState({ isText: !isText })}>
              {isText ? "Show as tree" : "Show as text"}
            </button>
          )}
        </h3>
        {text === null && <pre>{dump(bytesOf(base64))}</pre>}
        {text !== null && (isText || !folds) && (
          <pre class="wrapped">
            <LongText text={text} isJson={json !== undefined} />
          </pre>
        )}
        {folds && !isText && <Tree json={json} isSmall={json.length <= SHOWN_CHARACTERS} />}
      </section>
    );
  }
}

/** Shows the beginning of an event's data. */
export function Brief({ event: { data, data_base64 = "" } }: { event: StoredEvent }): JSX.Element {
  const most = 8 * BRIEF_CHARACTERS; // enough for escapes and for base64
  const cut = (text: string): string =>
    text.length > BRIEF_CHARACTERS ? `${[...text].slice(0, BRIEF_CHARACTERS).join("")}…` : text;
  if (data !== undefined) return <QuotedText text={cut(unescaped(data.slice(0, most)))} />;
  return <Plain text={cut(textOf(data_base64, most) ?? counted(atob(data_base64).length, "byte"))} />;
}

// ---- search ----

/** Removes the differences that a search ignores: case, and whitespace around punctuation. */
function searchable(text: string): string {
  return text
    .toLowerCase()
    .split(/([:,[\]{}])/)
    .map((part) => part.trim())
    .join("");
}

/** Returns whether the event's data or metadata contains each of these texts, with or without JSON's escapes. */
export function holds({ data, data_base64, metadata, metadata_base64 }: StoredEvent, texts: string[]): boolean {
  if (texts.length === 0) return true;
  const decoded = (base64 = ""): string => new TextDecoder().decode(bytesOf(base64));
  const stored = [data ?? decoded(data_base64), metadata ?? decoded(metadata_base64)];
  const previewed = stored.map(unescaped);
  const inTree = previewed.map((json) => json.replace(/\\(["\\])/g, "$1"));
  const forms = [...new Set([...stored, ...previewed, ...inTree])].map(searchable);
  return texts.every((text) => forms.some((form) => form.includes(searchable(text))));
}

/** Matches the characters that JSON encoders neither escape nor surround with whitespace. */
const PLAIN = /[\w .@#%!?;()*~^$|-]+/g;

/** Returns the longest part of the texts that every matching event contains literally, for the node to look for. */
export function plainPart(texts: string[]): string {
  const parts = texts.flatMap((text) => text.match(PLAIN) ?? []).map((part) => part.trim());
  return parts.reduce((best, part) => (part.length > best.length ? part : best), "").slice(0, 255);
}
