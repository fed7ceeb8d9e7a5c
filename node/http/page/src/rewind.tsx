/** The form that chooses where a consumer or a group continues. */
import { Component, h } from "preact";
import { call, type Ping, PROMPTLY } from "./api";
import { TO_LEADER } from "./progress";
import { parsePosition, parseTime } from "./text";

const PLACES = { start: "the beginning", position: "after a position", time: "a time", end: "the end" };
type Place = keyof typeof PLACES;

const HINTS: Partial<Record<Place, string>> = { position: "1234", time: "2026-01-31 14:05" };

/** Returns the position after which to continue. */
async function positionOf(place: Place, text: string): Promise<number> {
  if (place === "start") return 0;
  if (place === "time") {
    const time = parseTime(text);
    if (time === null) throw new Error("Enter a time such as 2026-01-31 14:05.");
    const params = { time, consistency: "linearizable", ...TO_LEADER };
    return (await call<{ position: number }>("position_at", params)).position - 1;
  }
  const { head } = await call<Ping>("ping", PROMPTLY);
  if (place === "end") return head;
  const position = parsePosition(text);
  if (position === null || position > head) throw new Error(`Enter a position from 0 to ${head}.`);
  return position;
}

interface Props {
  /** Called with a function that returns the chosen position, or throws if the input is invalid. */
  rewind: (position: () => Promise<number>) => void;
  isBusy: boolean;
}

export class Rewind extends Component<Props, { place: Place; text: string }> {
  override state = { place: "start" as Place, text: "" };

  private submit = (event: Event): void => {
    const { place, text } = this.state;
    event.preventDefault();
    this.props.rewind(() => positionOf(place, text.trim()));
  };

  override render(): JSX.Element {
    const { place, text } = this.state;
    return (
      <form class="rewind places" onSubmit={this.submit}>
        <label>
          Continue from{" "}
          <select
            name="place"
            value={place}
            onChange={(event) => this.setState({ place: (event.target as HTMLSelectElement).value as Place, text: "" })}
          >
            {Object.entries(PLACES).map(([value, title]) => (
              <option value={value}>{title}</option>
            ))}
          </select>
        </label>
        {HINTS[place] && (
          <input
            name="where"
            aria-label={place}
            placeholder={HINTS[place]}
            value={text}
            onInput={(event) => this.setState({ text: (event.target as HTMLInputElement).value })}
          />
        )}
        <button type="submit" disabled={this.props.isBusy}>
          Rewind…
        </button>
      </form>
    );
  }
}
