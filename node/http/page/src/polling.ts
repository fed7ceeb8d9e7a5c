/** The base of views that reload their data periodically and change the cluster. */
import { Component } from "preact";

const INTERVAL_MS = 3000;
/** A slow load is repeated less often, so that an open view never keeps a node busy. */
const REST_PER_LOAD = 5;

export interface ViewProps {
  search: URLSearchParams;
  key: string; // must change with `search`
}

interface State<Data> {
  data: Data | null;
  problem: string; // of the last load
  failure: string; // of the last action
  result: string; // of the last action
  isBusy: boolean;
}

export abstract class Polling<Data> extends Component<ViewProps, State<Data>> {
  override state: State<Data> = { data: null, problem: "", failure: "", result: "", isBusy: false };
  private timer = 0;
  private round = 0;

  protected abstract load(): Promise<Data>;

  override componentDidMount(): void {
    this.refresh();
  }

  override componentWillUnmount(): void {
    window.clearTimeout(this.timer);
    this.round = Number.NaN; // equals no round, so nothing is scheduled again
  }

  /** Drops the data if the load fails, because an outdated status would mislead. */
  private async refresh(): Promise<void> {
    const [round, began] = [++this.round, performance.now()];
    const loaded = await this.load().then(
      (data) => ({ data, problem: "" }),
      (error: Error) => ({ data: null, problem: error.message }),
    );
    if (round !== this.round) return;
    this.setState(loaded);
    this.refreshIn(Math.min(Math.max(INTERVAL_MS, REST_PER_LOAD * (performance.now() - began)), 5 * INTERVAL_MS));
  }

  private refreshIn(ms: number): void {
    window.clearTimeout(this.timer);
    this.timer = window.setTimeout(() => (document.hidden ? this.refreshIn(INTERVAL_MS) : this.refresh()), ms);
  }

  /** Runs an action, shows the sentence that it returns or its error, and reloads the data. */
  protected act = async (action: () => Promise<string>): Promise<void> => {
    if (this.state.isBusy) return;
    this.setState({ isBusy: true, failure: "", result: "" });
    const outcome = await action().then(
      (result) => ({ result, failure: "" }),
      (error: Error) => ({ result: "", failure: error.message }),
    );
    await this.refresh();
    this.setState({ ...outcome, isBusy: false });
  };
}
