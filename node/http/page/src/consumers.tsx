/** How far consumers have come, and how far behind they are. */
import { Component, h } from "preact";
import { type Checkpoint, call, type Page } from "./api";
import { address } from "./route";
import { count, duration, milliseconds, Plain, Time } from "./text";

const LOOK_MS = 3000;
const LIMIT = 100;

interface Row extends Checkpoint {
  behind: number; // positions, up to the last event
  seconds: number; // since the first event that it has not handled
}

interface State {
  rows: Row[] | null;
  after: string;
  next: string | null;
  problem: string;
}

/** When the first event behind a position was stored, in ms: that never changes, so it is asked once. */
const stored = new Map<number, number>();

async function storedBehind(position: number): Promise<number | null> {
  const known = stored.get(position);
  if (known !== undefined) return known;
  const page = await call<Page>("read_all", { from: position + 1, limit: 1, max_bytes: 1 });
  const first = page.events[0];
  if (first === undefined) return null;
  if (stored.size > 10 * LIMIT) stored.clear();
  stored.set(position, milliseconds(first.created));
  return milliseconds(first.created);
}

async function rowOf(checkpoint: Checkpoint, lastEvent: number, now: number): Promise<Row> {
  const behind = Math.max(0, lastEvent - checkpoint.position);
  const since = behind === 0 ? null : await storedBehind(checkpoint.position);
  // Later events that were deleted or have expired are no lag, as in the metrics.
  if (since === null) return { ...checkpoint, behind: 0, seconds: 0 };
  return { ...checkpoint, behind, seconds: (now - since) / 1000 };
}

export class Consumers extends Component<Record<string, never>, State> {
  override state: State = { rows: null, after: "", next: null, problem: "" };
  private timer = 0;

  override componentDidMount(): void {
    this.load("");
    this.timer = window.setInterval(() => document.hidden || this.load(this.state.after), LOOK_MS);
  }

  override componentWillUnmount(): void {
    window.clearInterval(this.timer);
  }

  private async load(after: string): Promise<void> {
    try {
      const { last_event, time } = await call<{
        last_event: number;
        time: unknown;
      }>("ping");
      const answer = await call<{
        checkpoints: Checkpoint[];
        next: string | null;
        end: boolean;
      }>("checkpoint_list", {
        limit: LIMIT,
        ...(after ? { after } : {}),
      });
      const rows = await Promise.all(answer.checkpoints.map((one) => rowOf(one, last_event, milliseconds(time))));
      this.setState({
        rows,
        after,
        next: answer.end ? null : answer.next,
        problem: "",
      });
    } catch (error) {
      this.setState({ problem: (error as Error).message });
    }
  }

  private async forget(consumer: string): Promise<void> {
    const warning = `Delete the checkpoint of ${consumer}? If the consumer runs again, it starts at the first event.`;
    if (!window.confirm(warning)) return;
    await call("checkpoint_delete", { consumer }).catch((error) => this.setState({ problem: error.message }));
    await this.load(this.state.after);
  }

  private table(rows: Row[]): JSX.Element {
    return (
      <div class="scrolls">
        <table class="cards">
          <thead>
            <tr>
              <th>consumer</th>
              <th class="number">position</th>
              <th class="number">behind</th>
              <th class="number">behind for</th>
              <th>stored</th>
              <th>
                <span class="hidden">actions</span>
              </th>
            </tr>
          </thead>
          <tbody>
            {rows.map((row) => (
              <tr key={row.consumer}>
                <td>
                  <Plain text={row.consumer} />
                </td>
                <td data-name="position" class="number">
                  <a
                    href={address("events", {
                      from: row.position + 1,
                      order: "oldest",
                    })}
                    title="Show its next events"
                  >
                    {count(row.position)}
                  </a>
                </td>
                <td data-name="behind" class="number">
                  {count(row.behind)}
                </td>
                <td data-name="behind for" class={row.seconds > 60 ? "number late" : "number"}>
                  {row.behind > 0 ? duration(row.seconds) : "–"}
                </td>
                <td data-name="stored">
                  <Time created={row.updated} />
                </td>
                <td>
                  <button
                    type="button"
                    class="quiet"
                    aria-label={`Delete the checkpoint of ${row.consumer}`}
                    onClick={() => this.forget(row.consumer)}
                  >
                    Delete
                  </button>
                </td>
              </tr>
            ))}
          </tbody>
        </table>
      </div>
    );
  }

  override render(): JSX.Element {
    const { rows, after, next, problem } = this.state;
    return (
      <div>
        <h1>Consumers</h1>
        {problem && (
          <p class="problem" role="alert">
            {problem}
          </p>
        )}
        {rows !== null && rows.length === 0 && <p class="empty">No consumer has stored a checkpoint yet.</p>}
        {rows !== null && rows.length > 0 && this.table(rows)}
        <nav class="places">
          {after !== "" && (
            <button type="button" onClick={() => this.load("")}>
              First
            </button>
          )}
          {next !== null && (
            <button type="button" onClick={() => this.load(next)}>
              Next
            </button>
          )}
        </nav>
      </div>
    );
  }
}
