/** Lists the pending timers by due time, so the late ones come first. */
import { h } from "preact";
import { call } from "./api";
import { Polling } from "./polling";
import { address, streamAddress } from "./route";
import { count, duration, milliseconds, Pending, Plain, Time } from "./text";

const LIMIT = 100;
/** The leader takes a moment to fire a timer. */
const LATE_SECONDS = 5;

interface Timer {
  stream: string;
  due: string;
  position: number;
}

interface Listing {
  timers: Timer[];
  next: string | null;
  time: number; // the cluster's, which a browser's clock may not match
}

function row({ stream, due, position }: Timer, time: number): JSX.Element {
  const overdue = (milliseconds(time) - Date.parse(due)) / 1000;
  const isLate = overdue >= LATE_SECONDS;
  return (
    <tr key={String(position)}>
      <td data-name="timer" class="instance">
        <a href={streamAddress(stream)}>
          <Plain text={stream} />
        </a>
      </td>
      <td data-name="due">
        <Time created={Date.parse(due) * 1e6} />
      </td>
      <td data-name="state" class={isLate ? "bad" : ""}>
        {isLate ? `late by ${duration(overdue)}` : `fires in ${duration(-overdue)}`}
      </td>
      <td data-name="set at" class="number">
        <a href={address("event", { position })}>{count(position)}</a>
      </td>
    </tr>
  );
}

function listing({ timers, next, time }: Listing, category: string): JSX.Element {
  if (timers.length === 0) return <p class="empty">No timer is pending.</p>;
  return (
    <div class="scrolls">
      <table class="cards">
        <thead>
          <tr>
            <th>timer</th>
            <th>due</th>
            <th>state</th>
            <th class="number">set at</th>
          </tr>
        </thead>
        <tbody>{timers.map((timer) => row(timer, time))}</tbody>
      </table>
      {next !== null && (
        <nav class="places" aria-label="Pages">
          <a class="button" href={address("timers", { category, after: next })}>
            Later
          </a>
        </nav>
      )}
    </div>
  );
}

function filter(event: Event): void {
  event.preventDefault();
  const category = String(new FormData(event.currentTarget as HTMLFormElement).get("category")).trim();
  location.hash = address("timers", { category });
}

export class Timers extends Polling<Listing> {
  private readonly category = this.props.search.get("category") ?? "";
  private typed = this.category; // a reload must not reset the field

  private readonly type = (event: Event): void => {
    this.typed = (event.target as HTMLInputElement).value;
  };

  /** A page is empty if it has passed only timers that have fired or were canceled. */
  protected override async load(): Promise<Listing> {
    for (let after = this.props.search.get("after"); ;) {
      const page = await call<Listing>("timer_list", { category: this.category || undefined, after, limit: LIMIT });
      if (page.timers.length > 0 || page.next === null) return page;
      after = page.next;
    }
  }

  override render(): JSX.Element {
    const { data, problem } = this.state;
    return (
      <div class="consumers timers">
        <h1>Timers</h1>
        <p class="dim">
          The leader fires each timer when it is due. A timer stays late while the cluster cannot write, or while an
          import of its category is incomplete. Timers that have fired wait in their group, under Consumers.
        </p>
        <form class="jump" onSubmit={filter}>
          <input name="category" aria-label="Category" placeholder="category" value={this.typed} onInput={this.type} />
          <button type="submit">Find</button>
        </form>
        {data ? listing(data, this.category) : <Pending problem={problem} />}
      </div>
    );
  }
}
