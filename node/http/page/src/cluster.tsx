/** Shows the members, and the metrics of the cluster and of this node over the last minutes. */
import { h } from "preact";
import { type ClusterStatus, call, figures, type Hello, type Member, PROMPTLY } from "./api";
import { clusterStatus, isSilent, Standing } from "./health";
import { Plot, type Point } from "./plot";
import { Polling } from "./polling";
import { bytes, count, duration, Outcome, Pending, Plain } from "./text";

const LOOK_MS = 2000;
const KEPT = 150; // five minutes
const SCARCE = 0.15; // of a disk: AnnalDiskLow tells it, too

interface Sample {
  time: number;
  figures: Record<string, number>;
}

/** What the members have reported about themselves at one time. */
interface Round {
  time: number;
  members: Member[];
}

interface Overview {
  node: number; // that serves the web UI
  status: ClusterStatus;
  hasMetrics: boolean;
}

/** How much a sum has grown since the sample before, for each of what it is divided by: seconds, or another sum. */
function growth(samples: Sample[], name: string, each?: string): Point[] {
  return samples.slice(1).map((sample, at) => {
    const before = samples[at] as Sample;
    const grown = (of: string): number => (sample.figures[of] ?? 0) - (before.figures[of] ?? 0);
    const by = each === undefined ? (sample.time - before.time) / 1000 : grown(each);
    return { time: sample.time, value: by > 0 ? Math.max(0, grown(name)) / by : Number.NaN };
  });
}

/** Adds up the members' rates. A member counts only if it has reported in both rounds, and has not restarted in between. */
function clusterRate(rounds: Round[], name: "append_events" | "read_events" | "subscription_events"): Point[] {
  return rounds.slice(1).map(({ time, members }, at) => {
    const before = rounds[at] as Round;
    const grown = members.map((member) => {
      const [now, earlier] = [member[name], before.members.find(({ id }) => id === member.id)?.[name]];
      return typeof now === "number" && typeof earlier === "number" ? Math.max(0, now - earlier) : 0;
    });
    return { time, value: (grown.reduce((sum, one) => sum + one, 0) * 1000) / (time - before.time) };
  });
}

function milliseconds(samples: Sample[], name: string): Point[] {
  const points = growth(samples, `${name}_sum`, `${name}_count`);
  return points.map(({ time, value }) => ({ time, value: value * 1000 }));
}

/** What is known of this node alone, besides what changes each second. */
function facts(now: Record<string, number>): [string, string][] {
  return [
    ["events", count(now.annal_events ?? 0)],
    ["streams ever written", count(now.annal_streams ?? 0)],
    ["clients connected", count(now.annal_connections ?? 0)],
    [
      "memory, including cached database pages",
      bytes(now.process_resident_memory_bytes ?? now.annal_rss_max_bytes ?? 0),
    ],
  ];
}

function age(milliseconds: number): string {
  return `${duration((Date.now() - milliseconds) / 1000)} ago`;
}

/** The newest backup that any member has made, in words. */
function lastBackup(reports: Member[]): string {
  const made = reports.filter((node) => (node.last_backup_ms ?? 0) > 0);
  const last = made.sort((one, other) => (other.last_backup_ms ?? 0) - (one.last_backup_ms ?? 0))[0];
  if (last !== undefined) return `Last backup: ${age(last.last_backup_ms ?? 0)}, by node ${last.id}`;
  return reports.some((node) => typeof node.last_backup_ms === "number") ? "Last backup: none yet" : "";
}

function pageOf(node: Member): string {
  return `${location.protocol}//${node.client_address}/#/cluster`;
}

/** Its version, disk and last backup. */
function reportCells(node: Member): JSX.Element[] {
  const { version, disk_free_bytes: free, disk_size_bytes: size, last_backup_ms: backup } = node;
  const part = typeof free === "number" && size ? free / size : null;
  return [
    <td data-name="version">{version === null ? <span class="late">not responding</span> : (version ?? "…")}</td>,
    <td data-name="disk free" class={part !== null && part < SCARCE ? "late" : ""}>
      {part === null ? "–" : `${bytes(free ?? 0)}, ${Math.round(part * 100)} %`}
    </td>,
    <td data-name="last backup">{typeof backup !== "number" ? "–" : backup === 0 ? "none" : age(backup)}</td>,
  ];
}

interface RowProps {
  node: Member;
  lead: () => void; // makes it the leader
  key?: string;
}

function MemberRow({ node, lead }: RowProps): JSX.Element {
  const away = node.state === "unreachable";
  const silence = node.last_contact_ms ?? 0;
  return (
    <tr class={isSilent(node) ? "away" : ""}>
      <td>
        {node.id} <span class="dim">at</span> <a href={pageOf(node)}>{node.client_address}</a>
      </td>
      <td data-name="role">{node.role}</td>
      <td data-name="state">
        <span class={`state ${node.state}`}>{node.state}</span>
        {node.stalled && <span class="late"> stalled ({node.stalled})</span>}
        {away && silence > 0 && ` for ${duration(silence / 1000)}`}
      </td>
      <td data-name="behind" class="number">
        {typeof node.lag === "number" ? count(node.lag) : "–"}
      </td>
      {reportCells(node)}
      <td>
        {node.role === "voter" && node.state === "follower" && !node.stalled && !isSilent(node) && (
          <button type="button" class="quiet" aria-label={`Make node ${node.id} the leader`} onClick={lead}>
            Make leader
          </button>
        )}
      </td>
    </tr>
  );
}

export class Cluster extends Polling<Overview> {
  private rounds: Round[] = [];
  private samples: Sample[] = [];

  /** A silent member delays the response by a second, but the others report at once, so the round has the request's time. */
  protected override async load(): Promise<Overview> {
    const time = performance.now();
    const [status, now, hello] = await Promise.all([clusterStatus(), figures(), call<Hello>("hello", PROMPTLY)]);
    if (this.rounds.every((round) => round.time < time)) {
      this.rounds = [...this.rounds, { time, members: status.nodes }].slice(-KEPT);
      if (now) this.samples = [...this.samples, { time, figures: now }].slice(-KEPT);
    }
    return { node: hello.node_id, status, hasMetrics: now !== null };
  }

  protected override restMs(): number {
    return LOOK_MS;
  }

  private lead(id: number): void {
    this.act(() => call("cluster_transfer", { id }).then(() => ""));
  }

  private members(status: ClusterStatus): JSX.Element {
    return (
      <section>
        <h1>
          Cluster <Plain text={status.cluster ?? ""} />
        </h1>
        <p class="verdict" role="status">
          <Standing status={status} />
        </p>
        <p>{lastBackup(status.nodes)}</p>
        <div class="scrolls">
          <table class="cards">
            <thead>
              <tr>
                <th>node</th>
                <th>role</th>
                <th>state</th>
                <th class="number">behind</th>
                <th>version</th>
                <th>disk free</th>
                <th>last backup</th>
                <th>
                  <span class="hidden">actions</span>
                </th>
              </tr>
            </thead>
            <tbody>
              {status.nodes.map((node) => (
                <MemberRow key={String(node.id)} node={node} lead={() => this.lead(node.id)} />
              ))}
            </tbody>
          </table>
        </div>
      </section>
    );
  }

  private rates(rounds: Round[]): JSX.Element {
    const silent =
      rounds[rounds.length - 1]?.members.filter((member) => typeof member.append_events !== "number") ?? [];
    return (
      <section class="whole-cluster">
        <h2>Whole cluster</h2>
        {silent.length > 0 && <p class="dim">Not included: {silent.map(({ id }) => `node ${id}`).join(", ")}</p>}
        <div class="plots">
          <Plot title="Events appended" unit="/s" points={clusterRate(rounds, "append_events")} />
          <Plot title="Events read" unit="/s" points={clusterRate(rounds, "read_events")} />
          <Plot title="Events sent to subscribers" unit="/s" points={clusterRate(rounds, "subscription_events")} />
        </div>
      </section>
    );
  }

  private figures(node: number, samples: Sample[]): JSX.Element {
    return (
      <section class="one-node">
        <h2>Node {node} only</h2>
        <dl class="facts">
          {facts(samples[samples.length - 1]?.figures ?? {}).map(([name, value]) => (
            <div>
              <dt>{name}</dt>
              <dd>{value}</dd>
            </div>
          ))}
        </dl>
        <div class="plots">
          <Plot
            title="Append latency as the leader"
            unit="ms"
            points={milliseconds(samples, "annal_append_commit_duration_seconds")}
          />
          <Plot title="Disk sync" unit="ms" points={milliseconds(samples, "annal_disk_sync_duration_seconds")} />
          <Plot
            title="Behind the leader"
            unit="positions"
            points={samples.flatMap(({ time, figures: { annal_applied_lag_positions: value } }) =>
              value === undefined ? [] : [{ time, value }],
            )}
          />
          <Plot title="Records applied" unit="/s" points={growth(samples, "annal_head_position")} />
          <Plot title="Events read from this node" unit="/s" points={growth(samples, "annal_read_events_total")} />
          <Plot
            title="Events sent by this node"
            unit="/s"
            points={growth(samples, "annal_subscription_events_total")}
          />
        </div>
      </section>
    );
  }

  override render(): JSX.Element {
    const { data, problem, failure } = this.state;
    return (
      <div>
        {failure && <Outcome failure={failure} result="" />}
        {data ? this.members(data.status) : <Pending problem={problem} />}
        {data && this.rounds.length > 1 && this.rates(this.rounds)}
        {data?.hasMetrics && this.samples.length > 1 && this.figures(data.node, this.samples)}
      </div>
    );
  }
}
