/** A stream's state, versions, retention policy and snapshot, shown above its events. */
import { h } from "preact";
import { call, hasCode } from "./api";
import { Copy } from "./copy";
import { Content } from "./payload";
import { Polling } from "./polling";
import { address } from "./route";
import { count, counted, exactDuration, Pending, Plain, Problem, Time } from "./text";

interface Info {
  state: string;
  version: number;
  first_version: number;
  undelete_until?: number;
  count: number;
  updated: number;
  head: number;
}

interface Retention {
  max_age_s: number | null;
  max_count: number | null;
  from: "stream" | "category" | "none";
}

interface Snapshot {
  version: number;
  type: string;
  created: number;
  data?: string;
  data_base64?: string;
}

/** The retention policy and the snapshot can each be unavailable without hiding the rest. */
interface Details {
  info: Info;
  retention: Retention | Error;
  snapshot: Snapshot | Error;
}

function describeVersions({ state, version, first_version, count: events }: Info): string {
  if (events === 0) return `none readable; the last version ${state === "live" ? "is" : "was"} ${count(version)}`;
  const range = events === 1 ? count(version) : `${count(first_version)} to ${count(version)}`;
  return `${range} (${counted(events, "event")}${first_version > 1 ? "; earlier ones were removed" : ""})`;
}

function describeRetention(retention: Retention | Error): string {
  if (retention instanceof Error) return `unknown: ${retention.message}`;
  const { max_age_s, max_count, from } = retention;
  const limits = [
    ...(max_count ? [`at most ${counted(max_count, "event")}`] : []),
    ...(max_age_s ? [`for ${exactDuration(max_age_s)}`] : []),
  ];
  if (limits.length === 0) return "no limit";
  return `keeps ${max_count ? "" : "events "}${limits.join(", ")}${from === "category" ? " (set for the category)" : ""}`;
}

function SnapshotSummary({ snapshot }: { snapshot: Snapshot | Error }): JSX.Element {
  if (snapshot instanceof Error) {
    const isAbsent = hasCode(snapshot, "NOT_FOUND", "STREAM_NOT_FOUND", "STREAM_TOMBSTONED");
    return <Plain text={isAbsent ? "none" : `unknown: ${snapshot.message}`} />;
  }
  return (
    <details>
      <summary>
        at version {count(snapshot.version)}
        {snapshot.type && [" (", <Plain text={snapshot.type} />, ")"]}, stored <Time created={snapshot.created} />
      </summary>
      <Content title="snapshot data" json={snapshot.data} base64={snapshot.data_base64} />
    </details>
  );
}

function Deletion({ info }: { info: Info }): JSX.Element {
  if (info.state === "tombstoned") return <p class="bad">This stream is tombstoned: it is permanently deleted.</p>;
  if (info.undelete_until === undefined) return <p class="bad">This stream is deleted, and cannot be undeleted.</p>;
  return (
    <p class="bad">
      This stream is deleted. It can be undeleted until <Time created={info.undelete_until} />.
    </p>
  );
}

const WARNING =
  "Delete this stream? Its events will disappear for all readers. You can undelete it for a limited time.";

export class StreamSummary extends Polling<Details, { key: string; name: string }> {
  protected override async load(): Promise<Details> {
    const stream = this.props.name;
    const info = await call<Info>("stream_info", { stream }).catch((error) => {
      throw hasCode(error, "STREAM_NOT_FOUND") ? new Error("This stream does not exist.") : error;
    });
    if (this.last?.info.head === info.head) return { ...this.last, info }; // a snapshot can be large
    const [retention, snapshot] = await Promise.all([
      call<Retention>("retention_get", { stream }).catch((error: Error) => error),
      call<Snapshot>("snapshot_get", { stream }).catch((error: Error) => error),
    ]);
    return { info, retention, snapshot };
  }

  private change(method: string): void {
    this.act(async () => {
      if (method !== "stream_delete" || window.confirm(WARNING)) await call(method, { stream: this.props.name });
      return "";
    });
  }

  private actions(info: Info): JSX.Element {
    return (
      <div class="places">
        {info.state === "live" && (
          <a class="button" href={address("append", { stream: this.props.name })}>
            Append
          </a>
        )}
        {info.state === "live" && (
          <button type="button" onClick={() => this.change("stream_delete")}>
            Delete…
          </button>
        )}
        {info.undelete_until !== undefined && (
          <button type="button" onClick={() => this.change("stream_undelete")}>
            Undelete
          </button>
        )}
      </div>
    );
  }

  override render(): JSX.Element {
    const { name } = this.props;
    const { data: details, problem, failure } = this.state;
    return (
      <section class="about">
        <div class="title">
          <h2>
            <span class="dim">Stream</span> <Plain text={name} />
          </h2>
          <Copy what="stream name" text={name} />
          {details && this.actions(details.info)}
        </div>
        <Problem text={failure} />
        {!details && <Pending problem={problem} />}
        {details && details.info.state !== "live" && <Deletion info={details.info} />}
        {details && (
          <dl>
            <dt>versions</dt>
            <dd>{describeVersions(details.info)}</dd>
            <dt>last event</dt>
            <dd>
              <Time created={details.info.updated} />
            </dd>
            <dt>retention</dt>
            <dd>{describeRetention(details.retention)}</dd>
            <dt>snapshot</dt>
            <dd>
              <SnapshotSummary snapshot={details.snapshot} />
            </dd>
          </dl>
        )}
      </section>
    );
  }
}
