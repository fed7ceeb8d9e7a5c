/** The streams that most recently received an event. There is no index for them, so they are taken from the end of the log. */
import { h } from "preact";
import { call, type Page, type QueryItem, type StoredEvent } from "./api";
import { StreamName } from "./event";
import { Polling } from "./polling";
import { count, counted, Pending, Plain, Time } from "./text";

const SHOWN = 8;
/** The sizes of successive reads. They bound the work when a few streams have all the recent events. */
const READ_LIMITS = [50, 450, 1500];
const READ_BYTES = 1 << 20;

interface Found {
  events: StoredEvent[]; // the last event of each stream, newest first
  examined: number;
  isComplete: boolean;
}

function queryOf(search: URLSearchParams): QueryItem[] {
  const [category, prefix] = [search.get("category"), search.get("prefix")];
  const item = { ...(category ? { categories: [category] } : {}), ...(prefix ? { stream_prefix: prefix } : {}) };
  return category || prefix ? [item] : [];
}

function row(event: StoredEvent): JSX.Element {
  return (
    <tr key={event.stream}>
      <td>
        <StreamName name={event.stream} />
      </td>
      <td data-name="version" class="number">
        {count(event.version)}
      </td>
      <td data-name="last event">
        <Plain text={event.type} />
      </td>
      <td data-name="changed">
        <Time created={event.created} />
      </td>
    </tr>
  );
}

export class RecentStreams extends Polling<Found> {
  protected override async load(): Promise<Found> {
    const query = queryOf(this.props.search);
    const params = { direction: "backward", max_bytes: READ_BYTES, ...(query.length > 0 ? { query } : {}) };
    const latest = new Map<string, StoredEvent>();
    let [place, examined, isComplete] = [{}, 0, false];
    for (const limit of READ_LIMITS) {
      const page = await call<Page>("read_all", { ...params, ...place, limit });
      for (const event of page.events) if (!latest.has(event.stream)) latest.set(event.stream, event);
      examined += page.events.length;
      place = { from: page.next };
      isComplete = page.end || latest.size >= SHOWN;
      if (isComplete) break;
    }
    return { events: [...latest.values()].slice(0, SHOWN), examined, isComplete };
  }

  override render(): JSX.Element {
    const { data, problem } = this.state;
    return (
      <section class="recent">
        <h2>Recently changed</h2>
        {!data && <Pending problem={problem} />}
        {data?.isComplete && data.events.length === 0 && <p class="dim">None</p>}
        {data && data.events.length > 0 && (
          <table class="cards">
            <thead>
              <tr>
                <th>stream</th>
                <th class="number">version</th>
                <th>last event</th>
                <th>changed</th>
              </tr>
            </thead>
            <tbody>{data.events.map(row)}</tbody>
          </table>
        )}
        {data && !data.isComplete && <p class="dim">Only the last {counted(data.examined, "event")} were examined.</p>}
      </section>
    );
  }
}
