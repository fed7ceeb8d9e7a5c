/** Events, newest first, one page at a time. */
import { Component, h } from "preact";
import { call, type Page, Refused, type StoredEvent } from "./api";
import { EventList, holds, plainPart } from "./event";
import { Filter, KINDS, queryOf } from "./filter";
import { address, go } from "./route";
import { save } from "./save";
import { StreamSummary } from "./stream";
import { count } from "./text";

const LIMIT = 50;
const SCANNED = 2000; // at a time, where the node cannot tell all that is wanted
const LOOK_MS = 2000; // for newer events

interface State {
  page: Page | null;
  problem: string;
  newest: number; // the last event that the node has
  searching: boolean; // the page is not full yet, and more is looked for
}

/** The node ends an answer early where few events match, and says how far it looked. */
function pageParameters(search: URLSearchParams): object {
  const query = queryOf(search);
  const texts = search.getAll("text");
  const text = plainPart(texts);
  const from = Number(search.get("from") ?? 0);
  return {
    limit: texts.every((one) => one === text) ? LIMIT : SCANNED,
    direction: search.get("order") === "oldest" ? "forward" : "backward",
    marks: true,
    ...(query.length > 0 ? { query } : {}),
    ...(text !== "" ? { text } : {}),
    ...(from > 0 ? { from } : {}),
  };
}

/** One page of what was found: the next one begins behind it. */
function cut(page: Page): Page {
  const [first, second] = page.events;
  const last = page.events[LIMIT - 1];
  if (first === undefined || second === undefined || last === undefined || page.events.length === LIMIT) return page;
  const step = second.position > first.position ? 1 : -1;
  return { ...page, events: page.events.slice(0, LIMIT), next: last.position + step, end: false };
}

function changed(search: URLSearchParams, changes: Record<string, string | null>): URLSearchParams {
  const copy = new URLSearchParams(search);
  for (const [name, value] of Object.entries(changes)) value === null ? copy.delete(name) : copy.set(name, value);
  return copy;
}

/** Goes to a position, an id or a time. */
class Jump extends Component<{ search: URLSearchParams }, { problem: string }> {
  override state = { problem: "" };

  private jump = async (event: Event): Promise<void> => {
    event.preventDefault();
    const text = ((event.target as HTMLFormElement).elements.namedItem("place") as HTMLInputElement).value.trim();
    this.setState({ problem: "" });
    if (text === "") return;
    if (/^\d+$/.test(text)) go("events", changed(this.props.search, { from: text }));
    else if (/^[0-9a-f]{8}-[0-9a-f-]{27}$/i.test(text)) location.hash = address("event", { id: text.toLowerCase() });
    else await this.jumpToTime(text);
  };

  private async jumpToTime(text: string): Promise<void> {
    const time = Date.parse(text);
    if (Number.isNaN(time)) {
      this.setState({
        problem: "Enter a position, an ID, or a time such as 2026-01-31 14:05",
      });
      return;
    }
    const { position } = await call<{ position: number }>("position_at", {
      time: time * 1e6,
    });
    go("events", changed(this.props.search, { from: String(position), order: "oldest" }));
  }

  override render(): JSX.Element {
    return (
      <form
        class="jump"
        onSubmit={(event: Event) =>
          this.jump(event).catch((error) => this.setState({ problem: String(error.message) }))
        }
      >
        <input
          name="place"
          aria-label="Go to a position, an id or a time"
          placeholder="position, id or time"
          spellCheck={false}
        />
        <button type="submit">Go</button>
        {this.state.problem && <span class="problem">{this.state.problem}</span>}
      </form>
    );
  }
}

export class Events extends Component<{ search: URLSearchParams }, State> {
  override state: State = { page: null, problem: "", newest: 0, searching: false };
  private timer = 0;
  private asked = 0;
  private waits = false; // for an answer

  override componentDidMount(): void {
    this.load();
    this.timer = window.setInterval(() => this.look(), LOOK_MS);
  }

  override componentWillUnmount(): void {
    window.clearInterval(this.timer);
    this.asked++;
  }

  override componentDidUpdate(before: { search: URLSearchParams }): void {
    if (before.search.toString() !== this.props.search.toString()) this.load();
  }

  /** Reads on until the page is full, and shows meanwhile what was found. */
  private async load(): Promise<void> {
    const number = ++this.asked;
    const texts = this.props.search.getAll("text");
    const found: StoredEvent[] = [];
    const erased: number[] = [];
    this.waits = true;
    this.setState({ searching: false });
    try {
      const parameters = pageParameters(this.props.search);
      for (let place = {}, searching = true; searching;) {
        const page = await call<Page>("read_all", { ...parameters, ...place });
        if (number !== this.asked) return;
        found.push(...page.events.filter((event) => holds(event, texts)));
        erased.push(...(page.erased ?? []));
        place = { from: page.next };
        searching = !page.end && found.length < LIMIT;
        const whole = cut({ ...page, events: [...found], erased });
        this.setState({ page: whole, problem: "", newest: page.last_event, searching });
      }
    } catch (error) {
      if (number === this.asked) this.setState({ page: null, problem: (error as Error).message, searching: false });
    }
    if (number === this.asked) this.waits = false;
  }

  private stop = (): void => {
    this.asked++;
    this.waits = false;
    this.setState({ searching: false });
  };

  /** Cheap: the node knows its last event without reading. */
  private async look(): Promise<void> {
    if (document.hidden) return;
    try {
      const { last_event } = await call<{ last_event: number }>("ping");
      this.setState({ newest: last_event, problem: this.state.page === null ? this.state.problem : "" });
      if (this.state.page === null && !this.waits) this.load();
    } catch (error) {
      if (error instanceof Refused) this.setState({ problem: error.message });
    }
  }

  /** Returns true if an empty page still needs its navigation: it is not the first, or there are new events. */
  private hasMoved(page: Page): boolean {
    return this.props.search.has("from") || this.state.newest > page.last_event;
  }

  private places(page: Page, label: string): JSX.Element {
    const { search } = this.props;
    const oldest = search.get("order") === "oldest";
    const newer = this.state.newest - page.last_event;
    return (
      <nav class="places" aria-label={label}>
        {search.has("from") && (
          <a class="button" href={address("events", changed(search, { from: null }))}>
            {oldest ? "First" : "Newest"}
          </a>
        )}
        {!page.end && !this.state.searching && (
          <a class="button" href={address("events", changed(search, { from: String(page.next) }))}>
            {oldest ? "Newer" : "Older"}
          </a>
        )}
        <a
          class="button quiet"
          href={address("events", changed(search, { from: null, order: oldest ? null : "oldest" }))}
        >
          {oldest ? "Newest first" : "Oldest first"}
        </a>
        {page.events.length > 0 && (
          <button
            type="button"
            class="quiet"
            title="Save these events as a file for annal import"
            onClick={() => save(page).catch((error: Error) => this.setState({ problem: error.message }))}
          >
            Save
          </button>
        )}
        {newer > 0 && !search.has("from") && !oldest && (
          <button type="button" class="news" onClick={() => this.load()}>
            Show new events
          </button>
        )}
      </nav>
    );
  }

  private progress(page: Page): JSX.Element {
    const { search } = this.props;
    const oldest = search.get("order") === "oldest";
    const begin = Number(search.get("from") ?? 0) || (oldest ? 1 : page.head);
    const way = oldest ? page.head - begin : begin;
    return (
      <p class="searching" role="status">
        {page.events.length > 0 ? "Looking for more" : "Nothing yet"}, at position {count(page.next)}
        <progress max={String(Math.max(way, 1))} value={String(Math.abs(page.next - begin))} />
        <button type="button" onClick={this.stop}>
          Stop
        </button>
      </p>
    );
  }

  private list(page: Page): JSX.Element | null {
    const filtered = KINDS.some((kind) => this.props.search.has(kind));
    if (page.events.length === 0 && this.state.searching) return null;
    if (page.events.length === 0)
      return (
        <p class="empty">
          {page.end
            ? filtered
              ? "No event matches."
              : "There are no events yet."
            : `Nothing was found up to position ${count(page.next)}.`}{" "}
          {!page.end && (
            <a href={address("events", changed(this.props.search, { from: String(page.next) }))}>Continue searching</a>
          )}
          {!filtered && page.last_event === 0 && <a href={address("append")}>Append the first one</a>}
        </p>
      );
    return <EventList events={page.events} erased={page.erased} />;
  }

  override render(): JSX.Element {
    const { page, problem, searching } = this.state;
    const [stream = "*", other] = this.props.search.getAll("stream");
    return (
      <div>
        <h1 class="hidden">Events</h1>
        <div class="bar">
          <Filter view="events" search={this.props.search} />
          <Jump search={this.props.search} />
        </div>
        {problem && (
          <p class="problem" role="alert">
            {problem}
          </p>
        )}
        {page && other === undefined && !stream.endsWith("*") && (
          <StreamSummary key={stream} name={stream} lastEvent={page.last_event} />
        )}
        {page && searching && this.progress(page)}
        {page && (page.events.length > 0 || !page.end || this.hasMoved(page)) && this.places(page, "Pages")}
        {page && this.list(page)}
        {page && page.events.length > 10 && this.places(page, "Pages, below the events")}
      </div>
    );
  }
}

/** One event by its position or id. */
export class OneEvent extends Component<{ search: URLSearchParams }, { page: Page | null; problem: string }> {
  override state: { page: Page | null; problem: string } = { page: null, problem: "" };

  override componentDidMount(): void {
    this.load();
  }

  override componentDidUpdate(before: { search: URLSearchParams }): void {
    if (before.search.toString() !== this.props.search.toString()) this.load();
  }

  private async load(): Promise<void> {
    const { search } = this.props;
    const place = search.has("id") ? { id: search.get("id") } : { position: Number(search.get("position")) };
    try {
      const { event } = await call<{ event: StoredEvent }>("read_event", place);
      const page = await call<Page>("read_all", { from: event.position, limit: 1, marks: true });
      this.setState({ page, problem: "" });
    } catch (error) {
      this.setState({ page: null, problem: (error as Error).message });
    }
  }

  override render(): JSX.Element {
    const { page, problem } = this.state;
    if (page === null) return <p class={problem ? "problem" : "dim"}>{problem || "…"}</p>;
    return (
      <div>
        <h1 class="hidden">One event</h1>
        <EventList events={page.events} erased={page.erased} opened />
      </div>
    );
  }
}
