/** Events as they come. */
import { Component, h } from "preact";
import { follow, type QueryItem, type StoredEvent } from "./api";
import { EventList, holds } from "./event";
import { Filter, queryOf } from "./filter";
import { parseJson } from "./json";
import { count, counted } from "./text";

const KEPT = 200;

interface State {
  events: StoredEvent[];
  seen: number;
  waiting: number; // came while it was paused
  paused: boolean;
  problem: string;
}

export class Live extends Component<{ search: URLSearchParams }, State> {
  override state: State = {
    events: [],
    seen: 0,
    waiting: 0,
    paused: false,
    problem: "…",
  };
  private stop: () => void = () => undefined;
  private arrived: string[] = []; // the last ones, as text: more may come than anybody reads
  private count = 0;
  private frame = 0;

  override componentDidMount(): void {
    this.begin();
  }

  override componentWillUnmount(): void {
    this.stop();
    window.clearTimeout(this.frame);
  }

  override componentDidUpdate(before: { search: URLSearchParams }): void {
    if (before.search.toString() === this.props.search.toString()) return;
    this.stop();
    this.begin();
  }

  private begin(): void {
    const texts = this.props.search.getAll("text");
    let query: QueryItem[];
    this.arrived = [];
    this.count = 0;
    this.setState({ events: [], seen: 0, waiting: 0, problem: "…" });
    try {
      query = queryOf(this.props.search);
    } catch (error) {
      this.stop = () => undefined;
      this.setState({ problem: (error as Error).message });
      return;
    }
    this.stop = follow(
      query,
      (events) =>
        this.take(texts.length === 0 ? events : events.filter((text) => holds(parseJson(text) as StoredEvent, texts))),
      (problem) => this.setState({ problem }),
    );
  }

  /** Many may come at once: they are shown together, a few times a second. */
  private take(events: string[]): void {
    if (events.length === 0) return;
    this.count += events.length;
    this.arrived = [...this.arrived, ...events].slice(-KEPT);
    if (this.frame === 0) this.frame = window.setTimeout(() => this.show(), 200);
  }

  private show(): void {
    const { events, seen, waiting, paused } = this.state;
    const { arrived, count: more } = this;
    this.frame = 0;
    this.arrived = [];
    this.count = 0;
    if (paused) {
      this.setState({ seen: seen + more, waiting: waiting + more });
      return;
    }
    const fresh = arrived.map((text) => parseJson(text) as StoredEvent);
    this.setState({ seen: seen + more, events: [...fresh.reverse(), ...events].slice(0, KEPT) });
  }

  override render(): JSX.Element {
    const { events, seen, waiting, paused, problem } = this.state;
    return (
      <div>
        <h1 class="hidden">Live</h1>
        <div class="bar">
          <Filter view="live" search={this.props.search} />
          <div class="jump">
            <button type="button" aria-pressed={paused} onClick={() => this.setState({ paused: !paused, waiting: 0 })}>
              {paused ? "Resume" : "Pause"}
            </button>
            <span class="dim" role="status">
              {problem || `${counted(seen, "event")} since this view was opened`}
              {paused && `, ${count(waiting)} not shown`}
            </span>
          </div>
        </div>
        {events.length === 0 && <p class="empty">Events appear here as they are appended.</p>}
        <EventList events={events} />
      </div>
    );
  }
}
