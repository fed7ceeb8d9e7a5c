/** One event: a line, and all that it holds when it is open. */
import { Component, h } from "preact";
import type { StoredEvent } from "./api";
import { Copy } from "./copy";
import { briefJson, Digits, isRecord, writeJson } from "./json";
import { address } from "./route";
import { Plain, Time } from "./text";

const BRIEF = 160;
const DUMP_BYTES = 4096;

function bytesOf(base64: string): Uint8Array {
  return Uint8Array.from(atob(base64), (character) => character.charCodeAt(0));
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

function textOf(bytes: Uint8Array): string | null {
  try {
    return new TextDecoder("utf-8", { fatal: true }).decode(bytes);
  } catch {
    return null;
  }
}

/** JSON that folds. Small things stand on their line. */
function Tree({ value, name }: { value: unknown; name?: string }): JSX.Element {
  const label = name === undefined ? null : <span class="key">{name}: </span>;
  const entries = Array.isArray(value) ? value.map((item, at) => [String(at), item] as const) : null;
  const inner = entries ?? (isRecord(value) ? Object.entries(value) : null);
  if (inner !== null && inner.length > 0)
    return (
      <details open={name === undefined || inner.length <= 20}>
        <summary>
          {label}
          <span class="dim">{entries ? `[${inner.length}]` : `{${inner.length}}`}</span>
        </summary>
        <ul>
          {inner.map(([key, item]) => (
            <li>
              <Tree value={item} name={key} />
            </li>
          ))}
        </ul>
      </details>
    );
  const kind = value instanceof Digits ? "number" : typeof value;
  return (
    <span>
      {label}
      <span class={`is-${kind}`}>{typeof value === "string" ? <Plain text={value} /> : writeJson(value)}</span>
    </span>
  );
}

interface ContentProps {
  title: string;
  json: unknown;
  base64: string | undefined;
}

/** Data or metadata: folded, or raw. Bytes that are no JSON are text, else hex. */
export class Content extends Component<ContentProps, { raw: boolean }> {
  override state = { raw: false };

  private body(): JSX.Element {
    const { json, base64 } = this.props;
    if (base64 !== undefined) {
      const bytes = bytesOf(base64);
      const text = textOf(bytes);
      return <pre>{text === null ? dump(bytes) : <Plain text={text} />}</pre>;
    }
    if (this.state.raw || json === null || typeof json !== "object")
      return (
        <pre>
          <Plain text={writeJson(json)} />
        </pre>
      );
    return <Tree value={json} />;
  }

  private copyButton(): JSX.Element {
    const { title, json, base64 } = this.props;
    if (base64 === undefined) return <Copy what={title} text={() => writeJson(json)} />;
    const text = textOf(bytesOf(base64));
    return <Copy what={text === null ? `${title} as Base64` : title} text={text ?? base64} />;
  }

  override render(): JSX.Element | null {
    const { title, json, base64 } = this.props;
    if (base64 === undefined ? json === undefined : base64 === "") return null;
    const folds = base64 === undefined && json !== null && typeof json === "object";
    return (
      <section class="content">
        <h3>
          {title} {this.copyButton()}{" "}
          {folds && (
            <button type="button" class="small" onClick={() => this.setState({ raw: !this.state.raw })}>
              {this.state.raw ? "Show as tree" : "Show as text"}
            </button>
          )}
        </h3>
        {this.body()}
      </section>
    );
  }
}

export function brief(event: StoredEvent): string {
  if (event.data_base64 === undefined) return event.data === undefined ? "" : briefJson(event.data, BRIEF);
  const bytes = bytesOf(event.data_base64.slice(0, 400));
  return textOf(bytes)?.slice(0, BRIEF) ?? `${bytesOf(event.data_base64).length} bytes`;
}

function textIn(json: unknown, base64: string | undefined): string {
  return base64 === undefined ? (JSON.stringify(json) ?? "") : (textOf(bytesOf(base64)) ?? "");
}

/** JSON is searched in its compact form, so whitespace around its punctuation cannot count. */
function searchable(text: string): string {
  return text
    .toLowerCase()
    .split(/([:,[\]{}])/)
    .map((part) => part.trim())
    .join("");
}

/** Returns whether the event's data or metadata contains each of these texts, ignoring case. */
export function holds(event: StoredEvent, texts: string[]): boolean {
  if (texts.length === 0) return true;
  const all = searchable(textIn(event.data, event.data_base64) + textIn(event.metadata, event.metadata_base64));
  return texts.every((text) => all.includes(searchable(text)));
}

// What writers of JSON leave as it is: no sign that they escape, and none that may have blanks around it.
const PLAIN = /[\w .@#%!?;()*~^$|-]+/g;

/** The longest part of the texts that stands so in all events that hold them: the node can look for it. */
export function plainPart(texts: string[]): string {
  const parts = texts.flatMap((text) => text.match(PLAIN) ?? []);
  return parts.reduce((best, part) => (part.length > best.length ? part : best), "").slice(0, 255);
}

/** What clients note in the metadata of an event, by the names that annal's have for it, or KurrentDB's. */
function noted(event: StoredEvent, ...names: string[]): string | null {
  const { metadata } = event;
  if (!isRecord(metadata)) return null;
  return names.map((name) => metadata[name]).find((value) => typeof value === "string") as string | null;
}

function EventDetails({ event, erased }: { event: StoredEvent; erased: boolean | undefined }): JSX.Element {
  const cause = noted(event, "causation_id", "$causationId");
  const correlation = noted(event, "correlation_id", "$correlationId");
  return (
    <div class="details">
      <dl>
        <dt>position</dt>
        <dd>
          <a href={address("event", { position: event.position })}>{event.position}</a>{" "}
          <a class="dim" href={address("events", { from: event.position })}>
            earlier events
          </a>
        </dd>
        <dt>stream</dt>
        <dd>
          <Plain text={event.stream} /> <Copy what="stream name" text={event.stream} />
        </dd>
        <dt>version</dt>
        <dd>{event.version}</dd>
        <dt>id</dt>
        <dd>
          <span class="mono">{event.id}</span> <Copy what="event ID" text={event.id} />
        </dd>
        <dt>created</dt>
        <dd>
          <Time created={event.created} precise />
        </dd>
        {cause && <dt>caused by</dt>}
        {cause && (
          <dd class="mono">
            <a href={address("event", { id: cause })}>{cause}</a>
          </dd>
        )}
        {correlation && <dt>correlation</dt>}
        {correlation && (
          <dd class="mono">
            <a
              href={address("events", { text: correlation, from: event.position, order: "oldest" })}
              title="Show later events with the same value"
            >
              <Plain text={correlation} />
            </a>
          </dd>
        )}
      </dl>
      {erased && <p>This event was erased.</p>}
      <Content title="data" json={event.data} base64={event.data_base64} />
      <Content title="metadata" json={event.metadata} base64={event.metadata_base64} />
    </div>
  );
}

const TAIL = 16;

/** Long names often differ at their end, so where there is no room their middle goes. */
export function StreamName({ name }: { name: string }): JSX.Element {
  const characters = [...name];
  const at = characters.length > 2 * TAIL ? characters.length - TAIL : characters.length;
  return (
    <a class="stream" href={address("events", { stream: name })} title={name}>
      <span>
        <Plain text={characters.slice(0, at).join("")} />
      </span>
      <span>
        <Plain text={characters.slice(at).join("")} />
      </span>
    </a>
  );
}

interface LineProps {
  event: StoredEvent;
  erased?: boolean | undefined;
  opened?: boolean | undefined; // at first
}

class EventLine extends Component<LineProps, { open: boolean }> {
  override state = { open: this.props.opened === true };

  override render(): JSX.Element {
    const { event, erased } = this.props;
    const { open } = this.state;
    return (
      <li class={open ? "event open" : "event"}>
        <div class="line">
          <button
            type="button"
            class="quiet toggle"
            aria-expanded={open}
            aria-label={`event ${event.position}`}
            onClick={() => this.setState({ open: !open })}
          >
            <span class="number">{event.position}</span>
          </button>
          <span class="when">
            <Time created={event.created} />
          </span>
          <a class="type" href={address("events", { type: event.type })}>
            <Plain text={event.type} />
          </a>
          <StreamName name={event.stream} />
          <span class="version" title="Version">
            {event.version}
          </span>
          <span class="tags">
            {event.tags.map((tag) => (
              <a class="tag" href={address("events", { tag })}>
                <Plain text={tag} />
              </a>
            ))}
          </span>
          {!open && (
            <span class="brief mono">
              {erased && <em>erased </em>}
              <Plain text={brief(event)} />
            </span>
          )}
        </div>
        {open && <EventDetails event={event} erased={erased} />}
      </li>
    );
  }
}

interface ListProps {
  events: StoredEvent[];
  erased?: number[] | undefined; // positions
  opened?: boolean;
}

/** Shows events under column headings. */
export function EventList({ events, erased, opened }: ListProps): JSX.Element | null {
  if (events.length === 0) return null;
  const digits = Math.max(5, ...events.map((event) => String(event.position).length));
  return (
    <div class="events" style={`--digits: ${digits}`}>
      <div class="line headings">
        {["position", "created", "type", "stream", "version", "data"].map((title) => (
          <span>{title}</span>
        ))}
      </div>
      <ol>
        {events.map((event) => (
          <EventLine
            key={String(event.position)}
            event={event}
            erased={erased?.includes(event.position)}
            opened={opened}
          />
        ))}
      </ol>
    </div>
  );
}
