/** What a stream is, above its events. */
import { Component, h } from "preact";
import { call } from "./api";
import { address } from "./route";
import { count, duration, milliseconds, Plain, Time } from "./text";

interface Info {
  state: string;
  first_version: number;
  undelete_until?: unknown;
  count: number;
  updated: unknown;
}

function wordsOf(info: Info): (string | JSX.Element)[] {
  if (info.state === "deleted" && info.undelete_until !== undefined)
    return ["was deleted, and can be undeleted until ", <Time created={info.undelete_until} />];
  if (info.state !== "live") return ["was permanently deleted"];
  const age = duration((Date.now() - milliseconds(info.updated)) / 1000);
  const gone = info.first_version > 1 ? `; it starts at version ${count(info.first_version)}` : "";
  return [`has ${count(info.count)} ${info.count === 1 ? "event" : "events"}, the last one ${age} old${gone}`];
}

const WARNING =
  "Delete this stream? Its events will disappear for all readers. You can undelete it for a limited time.";

export class StreamLine extends Component<{ name: string; key?: string }, { info: Info | null; problem: string }> {
  override state = { info: null as Info | null, problem: "" };

  override componentDidMount(): void {
    call<Info>("stream_info", { stream: this.props.name })
      .then((info) => this.setState({ info }))
      .catch(() => undefined); // there is none, and the list says so
  }

  /** The view is made anew afterwards, with its events. */
  private change = async (method: string): Promise<void> => {
    if (method === "stream_delete" && !window.confirm(WARNING)) return;
    try {
      await call(method, { stream: this.props.name });
      location.reload();
    } catch (error) {
      this.setState({ problem: (error as Error).message });
    }
  };

  override render(): JSX.Element | null {
    const { info, problem } = this.state;
    if (info === null) return null;
    return (
      <p class="dim about">
        <Plain text={this.props.name} /> {wordsOf(info)}.{" "}
        {info.state === "live" && <a href={address("append", { stream: this.props.name })}>Append to it</a>}{" "}
        {info.state === "live" && (
          <button type="button" class="quiet" onClick={() => this.change("stream_delete")}>
            Delete
          </button>
        )}
        {info.undelete_until !== undefined && (
          <button type="button" onClick={() => this.change("stream_undelete")}>
            Undelete
          </button>
        )}
        {problem && (
          <span class="problem" role="alert">
            {problem}
          </span>
        )}
      </p>
    );
  }
}
