/** Events, newest first, one page at a time. */
import { Component, h } from "preact";
import { call, hasCode, marked, type Page, readEvent, type StoredEvent } from "./api";
import { check, type Shown } from "./changes";
import { EventList, OtherOpenedEvents } from "./event";
import { Filter, KINDS, queryOf, streamOf } from "./filter";
import { Headline } from "./health";
import { holds, plainPart } from "./payload";
import { INTERVAL_MS, Polling } from "./polling";
import { address, changed, go, keyOf } from "./route";
import { save } from "./save";
import { StreamSummary } from "./stream";
import { count, isId, Outcome, Pending, Problem, parsePosition, parseTime } from "./text";

const LIMIT = 50;
const SCANNED = 2000; // per request, if the node cannot evaluate the whole filter

/** A page of events. Filling it can take many requests, because the node ends a response early if few events match. */
interface Found extends Shown {
  start: number; // the position at which the search began
  next: number;
  end: boolean;
  lastEvent: number; // of the log, when the search began
  hasNewer: boolean;
  isSearching: boolean;
  isCheap: boolean; // to repeat: it took one request, without a text
}

function isOldestFirst(search: URLSearchParams): boolean {
  return search.get("order") === "oldest";
}

/** Makes one request of a search, which starts at `from` (0: at the end of the log) or continues `before`. */
async function searchOn(search: URLSearchParams, from: number, before?: Found): Promise<Found> {
  const [query, texts, oldest] = [queryOf(search), search.getAll("text"), isOldestFirst(search)];
  const text = plainPart(texts);
  const page = await call<Page>("read_all", {
    limit: texts.every((one) => one === text) ? LIMIT : SCANNED,
    direction: oldest ? "forward" : "backward",
    marks: true,
    query: query.length > 0 ? query : undefined,
    text: text || undefined,
    from: from || undefined,
  });
  const events = [...(before?.events ?? []), ...marked(page).filter((event) => holds(event, texts))];
  const surplus = events[LIMIT];
  return {
    start: from || (oldest ? 1 : page.head),
    head: page.head,
    readMs: performance.now(),
    lastEvent: page.last_event,
    hasNewer: false,
    ...before,
    events: events.slice(0, LIMIT),
    next: surplus?.position ?? page.next,
    end: page.end && !surplus,
    isSearching: !page.end && events.length < LIMIT,
    isCheap: !before && texts.length === 0 && (page.end || events.length >= LIMIT),
  };
}

/** Reads the outdated events again, and drops those that were deleted or no longer contain the texts. */
async function reread(events: StoredEvent[], outdated: StoredEvent[], texts: string[]): Promise<StoredEvent[]> {
  const read = ({ position }: StoredEvent): Promise<StoredEvent | never[]> =>
    readEvent({ position }).then(
      (event) => (holds(event, texts) ? event : []),
      (error) => (hasCode(error, "NOT_FOUND") ? [] : Promise.reject(error)),
    );
  return (await Promise.all(events.map((event) => (outdated.includes(event) ? read(event) : event)))).flat();
}

/** Follows deletions and erasures, but keeps the page in place, so that rows do not move while they are read. */
async function updated(search: URLSearchParams, shown: Found): Promise<Found> {
  const { outdated, isUndeleted, lastEvent, checked } = await check(shown, queryOf(search));
  const news = { lastEvent: shown.lastEvent, hasNewer: lastEvent > shown.lastEvent };
  if (isUndeleted || (shown.isCheap && outdated.length > 0))
    return { ...(await searchOn(search, shown.start)), ...news };
  return { ...shown, ...news, ...checked, events: await reread(shown.events, outdated, search.getAll("text")) };
}

class Results extends Polling<Found> {
  private readonly search = changed(this.props.search, { open: null });
  private readonly oldest = isOldestFirst(this.search);
  private updatedMs = performance.now();

  /** A running search is interrupted periodically to update what it has found. */
  protected override async load(): Promise<Found> {
    const { search, last } = this;
    if (last === null || (last.isCheap && last.events.length === 0))
      return searchOn(search, Number(search.get("from")));
    if (last.isSearching && performance.now() - this.updatedMs < INTERVAL_MS) return searchOn(search, last.next, last);
    const found = await updated(search, last);
    this.updatedMs = performance.now();
    return found;
  }

  protected override restMs(loadMs: number): number {
    return this.state.data?.isSearching ? 0 : super.restMs(loadMs);
  }

  private replace(data: Found | null): void {
    this.last = data;
    this.setState({ data });
    this.refresh();
  }

  private link(title: string, changes: Record<string, string | null>, style = "button"): JSX.Element {
    return (
      <a class={style} href={address("events", changed(this.search, changes))}>
        {title}
      </a>
    );
  }

  private places(found: Found, label: string): JSX.Element {
    const { search, oldest } = this;
    const mayGrow = oldest ? found.end : !search.has("from");
    return (
      <nav class="places" aria-label={label}>
        {search.has("from") && this.link(oldest ? "First" : "Newest", { from: null })}
        {!found.end && !found.isSearching && this.link(oldest ? "Newer" : "Older", { from: String(found.next) })}
        {this.link(
          oldest ? "Newest first" : "Oldest first",
          { from: null, order: oldest ? null : "oldest" },
          "button quiet",
        )}
        {found.events.length > 0 && (
          <button
            type="button"
            class="quiet"
            title="Save these events as a file for annal import"
            onClick={() => this.act(() => save(found.events).then(() => ""))}
          >
            Save
          </button>
        )}
        {found.hasNewer && mayGrow && (
          <button type="button" class="news" onClick={() => this.replace(null)}>
            Show new events
          </button>
        )}
      </nav>
    );
  }

  private progress(found: Found): JSX.Element {
    const way = this.oldest ? found.head - found.start : found.start;
    return (
      <p class="searching" role="status">
        {found.events.length > 0 ? "Looking for more" : "Nothing yet"}, at position {count(found.next)}
        <progress max={String(Math.max(way, 1))} value={String(Math.abs(found.next - found.start))} />
        <button type="button" onClick={() => this.replace({ ...found, isSearching: false })}>
          Stop
        </button>
      </p>
    );
  }

  private nothing({ end, start, next, lastEvent }: Found): (string | JSX.Element)[] {
    const filtered = KINDS.some((kind) => this.search.has(kind));
    const sentence = filtered ? "No event matches" : "There are no events";
    if (!end)
      return [
        `Nothing was found up to position ${count(next)}. `,
        this.link("Continue searching", { from: String(next) }, ""),
      ];
    if (lastEvent === 0 && !filtered)
      return ["There are no events yet. ", <a href={address("append")}>Append the first one</a>];
    if (!this.search.has("from")) return [`${sentence}.`];
    return [`${sentence} at or ${this.oldest ? "after" : "before"} position ${count(start)}.`];
  }

  private page(found: Found): JSX.Element {
    const { events, isSearching, end, hasNewer } = found;
    const { data, failure } = this.state;
    return (
      <div hidden={!data}>
        {failure && <Outcome failure={failure} result="" />}
        {isSearching && this.progress(found)}
        {(events.length > 0 || !end || hasNewer || this.search.has("from")) && this.places(found, "Pages")}
        <OtherOpenedEvents shown={events} />
        <EventList events={events} />
        {events.length === 0 && !isSearching && <p class="empty">{this.nothing(found)}</p>}
        {events.length > 10 && this.places(found, "Pages, below the events")}
      </div>
    );
  }

  override render(): JSX.Element {
    const { data, problem } = this.state;
    return (
      <div>
        {!data && <Pending problem={problem} />}
        {this.last && this.page(this.last)}
      </div>
    );
  }
}

/** Goes to a position, an ID or a time. */
class Jump extends Component<{ search: URLSearchParams }, { problem: string }> {
  override state = { problem: "" };

  private async jump(text: string): Promise<void> {
    const search = changed(this.props.search, { open: null });
    const [position, time] = [parsePosition(text), parseTime(text)];
    if (position !== null) go("events", changed(search, { from: String(position) }));
    else if (isId(text)) location.hash = address("event", { id: text.toLowerCase() });
    else if (time !== null) {
      const first = await call<{ position: number }>("position_at", { time });
      go("events", changed(search, { from: String(first.position), order: "oldest" }));
    } else if (text !== "") throw new Error("Enter a position, an ID, or a time such as 2026-01-31 14:05");
  }

  private submit = (event: Event): void => {
    event.preventDefault();
    this.setState({ problem: "" });
    const text = String(new FormData(event.target as HTMLFormElement).get("place")).trim();
    this.jump(text).catch((error: Error) => this.setState({ problem: error.message }));
  };

  override render(): JSX.Element {
    return (
      <form class="jump" onSubmit={this.submit}>
        <input
          name="place"
          aria-label="Go to a position, an id or a time"
          placeholder="position, id or time"
          spellCheck={false}
        />
        <button type="submit">Go</button>
        <Problem text={this.state.problem} />
      </form>
    );
  }
}

export function Events({ search }: { search: URLSearchParams }): JSX.Element {
  const stream = streamOf(search);
  return (
    <div>
      <h1 class="hidden">Events</h1>
      <Headline />
      <div class="bar">
        <Filter view="events" search={search} />
        <Jump search={search} />
      </div>
      {stream !== undefined && <StreamSummary key={`stream ${stream}`} name={stream} />}
      <Results key={keyOf(search)} search={search} />
    </div>
  );
}
