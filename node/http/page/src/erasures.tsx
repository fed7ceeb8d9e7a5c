/** Lists erasures with each node's stage: the latest ones, one by its number, or those of one event. */
import { h } from "preact";
import { call } from "./api";
import { Polling } from "./polling";
import { address } from "./route";
import { count, counted, Excerpt, Pending, Plain, Time } from "./text";

const LIMIT = 50;
const POSITIONS_SHOWN = 100;

/** The stages are null if the node has not responded. */
interface Progress {
  id: number;
  hidden: boolean | null;
  removed: boolean | null;
  scrubbed: boolean | null;
}

interface Erasure {
  erasure: number;
  created: number;
  events: number;
  fields: string[];
  reason: string;
  positions?: number[]; // only if it was requested by its number
  nodes: Progress[];
  older_backups: unknown[];
}

interface Listing {
  erasures: Erasure[];
  next: number | null;
}

function stage({ id, hidden, removed, scrubbed }: Progress): JSX.Element {
  const reached = scrubbed ? "scrubbed" : removed ? "removed" : hidden ? "hidden" : "not applied";
  return (
    <div class={scrubbed ? "good" : hidden ? "" : "bad"}>
      node {id}: {hidden === null ? "not responding" : reached}
    </div>
  );
}

function row({ erasure, created, events, fields, reason, nodes, older_backups }: Erasure): JSX.Element {
  return (
    <tr key={String(erasure)}>
      <td data-name="erasure">
        <a href={address("erasures", { erasure })}>{erasure}</a>
      </td>
      <td data-name="created">
        <Time created={created} />
      </td>
      <td data-name="events" class="number">
        {count(events)}
      </td>
      <td data-name="fields">{fields.join(", ")}</td>
      <td data-name="stage">
        <div>{nodes.map(stage)}</div>
      </td>
      <td data-name="older backups" class="number">
        {count(older_backups.length)}
      </td>
      <td data-name="reason" class="instance">
        <Plain text={reason || "–"} />
      </td>
    </tr>
  );
}

function erasedEvents({ erasure, positions }: Erasure): JSX.Element | undefined {
  if (positions === undefined) return undefined;
  const show = (shown: number): JSX.Element => (
    <p class="places">
      {positions.slice(0, shown).map((position) => (
        <a href={address("event", { position })}>{position}</a>
      ))}
    </p>
  );
  return (
    <section>
      <h2>
        Erasure {erasure} covers {counted(positions.length, "event")}
      </h2>
      <Excerpt total={positions.length} first={POSITIONS_SHOWN} noun="event" show={show} />
    </section>
  );
}

function listing({ erasures, next }: Listing): JSX.Element {
  if (erasures.length === 0) return <p class="empty">No erasure was found.</p>;
  return (
    <div class="scrolls">
      <table class="cards">
        <thead>
          <tr>
            <th>erasure</th>
            <th>created</th>
            <th class="number">events</th>
            <th>fields</th>
            <th>stage</th>
            <th class="number">older backups</th>
            <th>reason</th>
          </tr>
        </thead>
        <tbody>{erasures.map(row)}</tbody>
      </table>
      {next !== null && (
        <nav class="places" aria-label="Pages">
          <a class="button" href={address("erasures", { before: next })}>
            Older
          </a>
        </nav>
      )}
      {erasures.map(erasedEvents)}
    </div>
  );
}

export class Erasures extends Polling<Listing> {
  private readonly covering = new Set<number>();
  private examined = 0;

  /** Returns the numbers of an event's erasures, newest first. There is no index, so each erasure is read once. */
  private async erasuresOf(position: number): Promise<number[]> {
    for (;;) {
      const page = await call<{ count: number; erasures: Erasure[] }>("erasure_list", { from: this.examined + 1 });
      for (const { erasure, positions } of page.erasures) {
        if (positions?.includes(position)) this.covering.add(erasure);
        this.examined = Math.max(this.examined, erasure);
      }
      if (this.examined >= page.count) return [...this.covering].reverse();
    }
  }

  protected override async load(): Promise<Listing> {
    const [erasure, position, before] = ["erasure", "position", "before"].map(
      (name) => Number(this.props.search.get(name)) || undefined,
    );
    if (position === undefined) return call("erasure_status", erasure ? { erasure } : { before, limit: LIMIT });
    const numbers = await this.erasuresOf(position);
    const found = await Promise.all(numbers.map((erasure) => call<Listing>("erasure_status", { erasure })));
    return { erasures: found.flatMap((one) => one.erasures), next: null };
  }

  override render(): JSX.Element {
    const { data, problem } = this.state;
    const position = Number(this.props.search.get("position"));
    return (
      <div class="consumers erasures">
        <h1>Erasures{position > 0 && ` of event ${position}`}</h1>
        <p class="dim">
          On each node, erased data is first hidden from reads, then removed from the database, and then scrubbed from
          all files. Older backups still contain it. To erase events, run <code>annal erase</code>.
        </p>
        {data ? listing(data) : <Pending problem={problem} />}
      </div>
    );
  }
}
