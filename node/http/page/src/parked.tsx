/** One parked event of a consumer group, with its contents and its actions. */
import { Component, h } from "preact";
import { call, hasCode, type StoredEvent } from "./api";
import { EventList } from "./event";
import type { FailedEvent } from "./progress";
import { counted, Plain } from "./text";

/** How often the event is read again, so that an erased one does not stay on the screen. */
const REREAD_MS = 30_000;

interface Props {
  key: string;
  parked: FailedEvent;
  isBusy: boolean;
  retry: () => void;
  skip: () => void;
}

interface State {
  found: { event: StoredEvent; erased?: number[] } | null;
  problem: string;
}

function whyUnread(error: Error): string {
  if (hasCode(error, "ACCESS_DENIED")) return "Your token may not read this event.";
  if (hasCode(error, "NOT_FOUND")) return "This event was deleted, or your token may not read it.";
  return error.message;
}

export class ParkedEvent extends Component<Props, State> {
  override state: State = { found: null, problem: "" };
  private timer = 0;

  override componentDidMount(): void {
    this.read();
    this.timer = window.setInterval(() => document.hidden || this.read(), REREAD_MS);
  }

  override componentWillUnmount(): void {
    window.clearInterval(this.timer);
  }

  private read(): void {
    const { position } = this.props.parked;
    call<State["found"]>("read_event", { position, consistency: { at_least: position } }).then(
      (found) => this.setState({ found, problem: "" }),
      (error) => this.setState({ found: null, problem: whyUnread(error) }),
    );
  }

  override render(): JSX.Element {
    const { parked, isBusy, retry, skip } = this.props;
    const { found, problem } = this.state;
    return (
      <li class="parked">
        <div class="bar">
          <span class="reason">
            Event {parked.position} was parked after {counted(parked.attempts, "attempt")}
            {parked.reason && ": "}
            {parked.reason && (
              <code>
                <Plain text={parked.reason} />
              </code>
            )}
          </span>
          <span class="places">
            <button type="button" disabled={isBusy} aria-label={`Retry event ${parked.position}`} onClick={retry}>
              Retry
            </button>
            <button type="button" disabled={isBusy} aria-label={`Skip event ${parked.position}`} onClick={skip}>
              Skip…
            </button>
          </span>
        </div>
        {found ? (
          <EventList events={[found.event]} erased={found.erased} />
        ) : (
          <p class="dim">
            <Plain text={problem || "…"} />
          </p>
        )}
      </li>
    );
  }
}
