/** Events as they are appended. */
import { Component, h } from "preact";
import { type Change, follow, readEvent, type StoredEvent } from "./api";
import { isRemoved } from "./changes";
import { EventList, OtherOpenedEvents } from "./event";
import { Filter, queryOf } from "./filter";
import { parseResponse } from "./json";
import { holds } from "./payload";
import { keyOf } from "./route";
import { count, counted, Plain } from "./text";

const KEPT = 200;
const DRAW_MS = 200;

/** The last events, newest first, and how many there have been. */
interface Feed {
  events: StoredEvent[];
  seen: number;
}

interface State {
  latest: Feed;
  paused: Feed | null; // shown instead of `latest`
  problem: string;
}

export class Live extends Component<{ search: URLSearchParams }, State> {
  override state: State = { latest: { events: [], seen: 0 }, paused: null, problem: "" };
  private stop: () => void = () => undefined;
  private arrived: string[] = []; // the last ones, unparsed, because more may arrive than anybody can read
  private count = 0;
  private removals = new Map<string, Change>(); // the last one of each stream since the last drawing
  private timer = 0;

  override componentDidMount(): void {
    this.begin();
  }

  override componentWillUnmount(): void {
    this.stop();
    window.clearTimeout(this.timer);
  }

  override componentDidUpdate(before: { search: URLSearchParams }): void {
    if (keyOf(before.search) !== keyOf(this.props.search)) this.begin();
  }

  private begin(): void {
    const texts = this.props.search.getAll("text");
    const matches = (json: string): boolean => texts.length === 0 || holds(parseResponse(json) as StoredEvent, texts);
    this.stop();
    this.draw();
    this.setState({ latest: { events: [], seen: 0 }, paused: null, problem: "Connecting…" });
    try {
      this.stop = follow(queryOf(this.props.search), {
        events: (events) => this.take(events.filter(matches)),
        change: (change) => this.apply(change),
        state: (problem) => this.setState({ problem }),
      });
    } catch (error) {
      this.setState({ problem: (error as Error).message });
    }
  }

  private take(events: string[]): void {
    if (events.length === 0) return;
    this.count += events.length;
    this.arrived = [...this.arrived, ...events].slice(-KEPT);
    this.timer ||= window.setTimeout(() => this.draw(), DRAW_MS);
  }

  private draw(): void {
    const { latest, paused } = this.state;
    const remains = (event: StoredEvent): boolean => {
      const removal = this.removals.get(event.stream);
      return !removal || !isRemoved(event, removal);
    };
    const fresh = this.arrived.map((json) => parseResponse(json) as StoredEvent).reverse();
    this.setState({
      latest: { events: [...fresh, ...latest.events].filter(remains).slice(0, KEPT), seen: latest.seen + this.count },
      paused: paused && { ...paused, events: paused.events.filter(remains) },
    });
    window.clearTimeout(this.timer);
    [this.timer, this.arrived, this.count, this.removals] = [0, [], 0, new Map()];
  }

  /** Replaces or removes events, even while the view is paused. */
  private edit(replace: (event: StoredEvent) => StoredEvent | never[]): void {
    const { latest, paused } = this.state;
    const edited = ({ events, seen }: Feed): Feed => ({ events: events.flatMap(replace), seen });
    this.setState({ latest: edited(latest), paused: paused && edited(paused) });
  }

  /** An erased event loses its contents at once, and is read again for what remains of them. */
  private apply(change: Change): void {
    if (change.life.what === "truncated" && change.life.stream) {
      // A count limit can bring one with every append.
      this.removals.set(change.life.stream, change);
      this.timer ||= window.setTimeout(() => this.draw(), DRAW_MS);
      return;
    }
    const erased = new Set(change.life.positions);
    const consistency = { at_least: change.position };
    this.draw();
    this.edit((event) => {
      const { position, version, created, id, stream, type } = event;
      if (!erased.has(position)) return isRemoved(event, change) ? [] : event;
      readEvent({ position, consistency }).then(
        (now) => this.edit((one) => (one.position === position ? now : one)),
        () => undefined,
      );
      return { position, version, created, id, stream, type, tags: [], erased: true };
    });
  }

  override render(): JSX.Element {
    const { latest, paused, problem } = this.state;
    const { events, seen } = paused ?? latest;
    return (
      <div>
        <h1 class="hidden">Live</h1>
        <div class="bar">
          <Filter view="live" search={this.props.search} />
          <div class="jump">
            <button
              type="button"
              aria-pressed={!!paused}
              onClick={() => this.setState({ paused: paused ? null : latest })}
            >
              {paused ? "Resume" : "Pause"}
            </button>
            <span class="dim" role="status">
              <Plain text={problem || `${counted(latest.seen, "event")} since this view was opened`} />
              {paused && `, ${count(latest.seen - seen)} since the pause`}
            </span>
          </div>
        </div>
        <OtherOpenedEvents shown={events} />
        {seen === 0 && <p class="empty">Events appear here as they are appended.</p>}
        <EventList events={events} />
        {seen > events.length && (
          <p class="dim gap">
            Not shown: {counted(seen - events.length, "event")}. This view keeps the last {KEPT}, unless they are
            deleted.
          </p>
        )}
      </div>
    );
  }
}
