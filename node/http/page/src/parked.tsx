/** One parked event of a consumer group, with its contents and its actions. */
import { h } from "preact";
import { OneEvent } from "./event";
import type { FailedEvent } from "./progress";
import { counted, Plain } from "./text";

interface Props {
  key: string;
  parked: FailedEvent;
  isBusy: boolean;
  retry: () => void;
  skip: () => void;
}

export function ParkedEvent({ parked, isBusy, retry, skip }: Props): JSX.Element {
  const { position } = parked;
  return (
    <li class="parked">
      <div class="bar">
        <span class="reason">
          Event {position} was parked after {counted(parked.attempts, "attempt")}
          {parked.reason && ": "}
          {parked.reason && (
            <code>
              <Plain text={parked.reason} />
            </code>
          )}
        </span>
        <span class="places">
          <button type="button" disabled={isBusy} aria-label={`Retry event ${position}`} onClick={retry}>
            Retry
          </button>
          <button type="button" disabled={isBusy} aria-label={`Skip event ${position}`} onClick={skip}>
            Skip…
          </button>
        </span>
      </div>
      <OneEvent key={String(position)} params={{ position, consistency: { at_least: position } }} />
    </li>
  );
}
