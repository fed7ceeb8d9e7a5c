/** One event: a line, and all that it holds when it is open. */
import { Component, h } from "preact";
import { hasCode, Refused, readEvent, type StoredEvent } from "./api";
import { check, type Shown } from "./changes";
import { Copy } from "./copy";
import { membersOf } from "./json";
import { Brief, Content } from "./payload";
import { Polling } from "./polling";
import { address, openedEvents, streamAddress, toggleEvent } from "./route";
import { isId, isolated, Pending, Plain, Time } from "./text";

/** Returns the first string in the event's metadata that has one of these keys. */
function noted({ metadata = "" }: StoredEvent, ...keys: string[]): string | undefined {
  const found = membersOf(metadata).find(([key, json]) => keys.includes(key) && json.startsWith('"'));
  return found && JSON.parse(found[1]);
}

function tagLinks({ tags }: StoredEvent): JSX.Element[] {
  return tags.map((tag) => (
    <a class="tag" href={address("events", { tag })}>
      <Plain text={tag} />
    </a>
  ));
}

function EventDetails({ event }: { event: StoredEvent }): JSX.Element {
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
        <dt>type</dt>
        <dd>
          <Plain text={event.type} />
        </dd>
        <dt>stream</dt>
        <dd>
          <Plain text={event.stream} /> <Copy what="stream name" text={event.stream} />
        </dd>
        <dt>version</dt>
        <dd>{event.version}</dd>
        {event.tags.length > 0 && <dt>tags</dt>}
        {event.tags.length > 0 && <dd>{tagLinks(event)}</dd>}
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
            {isId(cause) ? <a href={address("event", { id: cause })}>{cause}</a> : <Plain text={cause} />}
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
      {event.erased && (
        <p>
          This event was erased. <a href={address("erasures", { position: event.position })}>Show the erasure</a>
        </p>
      )}
      <Content title="data" json={event.data} base64={event.data_base64} />
      <Content title="metadata" json={event.metadata} base64={event.metadata_base64} />
    </div>
  );
}

const TAIL = 16;

/** Long names often differ at their end, so their middle is elided. Other scripts could be reordered by a split. */
export function StreamName({ name }: { name: string }): JSX.Element {
  const splits = name.length > 2 * TAIL && /^[ -\u02ff]*$/.test(name);
  return (
    <a class="stream" href={streamAddress(name)} title={isolated(name)}>
      <Plain text={splits ? name.slice(0, -TAIL) : name} />
      {splits && <Plain text={name.slice(-TAIL)} />}
    </a>
  );
}

interface LineProps {
  event: StoredEvent;
  opened?: boolean | undefined; // always
}

class EventLine extends Component<LineProps, Record<string, never>> {
  override componentDidMount(): void {
    if (openedEvents()[0] === this.props.event.position) this.base?.scrollIntoView({ block: "nearest" });
  }

  private toggle = (): void => {
    toggleEvent(this.props.event.position);
    this.forceUpdate();
  };

  override render(): JSX.Element {
    const { event, opened } = this.props;
    const open = opened || openedEvents().includes(event.position);
    return (
      <li class={open ? "event open" : "event"}>
        <div class="line">
          <button
            type="button"
            class="quiet toggle"
            aria-expanded={String(open)}
            aria-label={`event ${event.position}`}
            disabled={opened}
            onClick={this.toggle}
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
          <span class="tags">{tagLinks(event)}</span>
          {!open && (
            <span class="brief mono">
              {event.erased && <em>erased </em>}
              <Brief event={event} />
            </span>
          )}
        </div>
        {open && <EventDetails event={event} />}
      </li>
    );
  }
}

/** Shows events under column headings. */
export function EventList({ events, opened }: { events: StoredEvent[]; opened?: boolean }): JSX.Element | null {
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
          <EventLine key={String(event.position)} event={event} opened={opened} />
        ))}
      </ol>
    </div>
  );
}

/** Shows the event that `params` selects, as parameters of `read_event`. */
export class OneEvent extends Polling<Shown, { key: string; params: object; opened?: boolean }> {
  protected override async load(): Promise<Shown> {
    const shown = this.state.data;
    if (shown !== null) {
      const { outdated, checked } = await check(shown, [{ streams: shown.events.map(({ stream }) => stream) }]);
      if (outdated.length === 0) return { ...shown, ...checked };
    }
    const event = await readEvent(this.props.params).catch((error) => {
      if (hasCode(error, "ACCESS_DENIED")) throw new Refused(error.code, "Your token may not read this event.", {});
      if (!hasCode(error, "NOT_FOUND")) throw error;
      if (error.fields.gone) throw new Error("This event was deleted.");
      throw new Error("This event does not exist, or your token may not read it.");
    });
    return { events: [event], head: event.head, readMs: performance.now() };
  }

  override render(): JSX.Element {
    const { data, problem } = this.state;
    return (
      <div>{data ? <EventList events={data.events} opened={this.props.opened} /> : <Pending problem={problem} />}</div>
    );
  }
}

/** Shows the opened events that are not among `shown`, because newer ones have displaced them since the link was made. */
export function OtherOpenedEvents({ shown }: { shown: StoredEvent[] }): JSX.Element {
  const others = openedEvents().filter((position) => !shown.some((event) => event.position === position));
  return (
    <div class="opened">
      {others.map((position) => (
        <OneEvent key={String(position)} params={{ position }} />
      ))}
    </div>
  );
}
