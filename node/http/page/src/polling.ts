/** The base of everything that shows the node's data: it reloads the data periodically, and runs one action at a time. */
import { Component } from "preact";
import { hasCode } from "./api";

export const INTERVAL_MS = 3000;
/** A slow load is repeated less often, so that an open view never keeps a node busy. */
const REST_PER_LOAD = 5;

export interface ViewProps {
  search: URLSearchParams;
  key: string; // must change with the other properties, so that old data is never shown under them
}

interface State<Data> {
  data: Data | null;
  problem: string; // of the last load
  failure: string; // of the last action
  result: string; // of the last action
  isBusy: boolean;
}

const mounted = new Set<{ refresh(): Promise<void> }>();

document.addEventListener("visibilitychange", () => {
  if (!document.hidden) for (const one of mounted) one.refresh();
});

export abstract class Polling<Data, Props = ViewProps> extends Component<Props, State<Data>> {
  override state: State<Data> = { data: null, problem: "", failure: "", result: "", isBusy: false };
  /** The data of the last successful load. It may be outdated, so it must be hidden while `state.data` is null. */
  protected last: Data | null = null;
  private timer = 0;
  private round = 0;

  protected abstract load(): Promise<Data>;

  /** Returns how long to wait after a successful load. */
  protected restMs(loadMs: number): number {
    return Math.min(Math.max(INTERVAL_MS, REST_PER_LOAD * loadMs), 5 * INTERVAL_MS);
  }

  override componentDidMount(): void {
    mounted.add(this);
    this.refresh();
  }

  override componentWillUnmount(): void {
    mounted.delete(this);
    window.clearTimeout(this.timer);
    this.round = Number.NaN; // equals no round, so nothing is scheduled again
  }

  /** Supersedes any running load. Drops the data if the load fails, because outdated data would mislead. */
  async refresh(): Promise<void> {
    const [round, began] = [++this.round, performance.now()];
    window.clearTimeout(this.timer);
    const [data, error] = await this.load().then(
      (data) => [data, null] as const,
      (error: Error) => [null, error] as const,
    );
    if (round !== this.round) return;
    if (error === null) this.last = data;
    this.setState({ data, problem: error?.message ?? "" });
    if (hasCode(error, "ACCESS_DENIED")) return; // the audit log would record every repetition
    const restMs = error ? INTERVAL_MS : this.restMs(performance.now() - began);
    this.timer = window.setTimeout(() => document.hidden || this.refresh(), restMs);
  }

  /** Runs an action, shows the sentence that it returns or its error, and reloads all data on the screen. */
  protected act = async (action: () => Promise<string>): Promise<void> => {
    if (this.state.isBusy) return;
    this.setState({ isBusy: true, failure: "", result: "" });
    const outcome = await action().then(
      (result) => ({ result, failure: "" }),
      (error: Error) => ({ result: "", failure: error.message }),
    );
    for (const other of mounted) if (other !== this) other.refresh();
    await this.refresh();
    this.setState({ ...outcome, isBusy: false });
  };
}
