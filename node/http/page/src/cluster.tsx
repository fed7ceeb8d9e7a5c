/** Shows the members, and the metrics of the cluster and of this node over the last minutes. */
import { Component, h } from "preact";
import { type ClusterStatus, call, figures, type Hello, type Member } from "./api";
import { Plot, type Point } from "./plot";
import { bytes, count, duration, Plain } from "./text";

const LOOK_MS = 2000;
const LEADER_MS = 1000; // to wait for what the leader knows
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

interface State {
  node: number | null; // that serves the page
  status: ClusterStatus | null;
  rounds: Round[];
  samples: Sample[];
  problem: string;
  refused: string; // why the last thing to do was not done
}

/** What the loss of one more node means, in words. Only the leader knows who answers. */
export function standing(status: ClusterStatus): {
  good: boolean | null; // null: neither
  text: string;
  ask?: Member | undefined; // who knows more
} {
  const voters = status.nodes.filter((node) => node.role === "voter");
  const majority = Math.floor(voters.length / 2) + 1;
  if (voters.some((node) => node.id === status.leader_id && node.stalled))
    return { good: false, text: "The leader is stalled: appends do not complete. Check the disks and the network" };
  if (voters.length === 1 && status.leader_id !== null)
    return { good: null, text: "Single node: the data is not replicated" };
  if (status.leader_id === null)
    return {
      good: false,
      text: "No leader: appends fail until a majority is back",
    };
  if (voters.some((node) => node.state === "unknown"))
    return {
      good: true,
      text: "The cluster has a leader. For its fault tolerance, see the leader:",
      ask: status.nodes.find((node) => node.id === status.leader_id),
    };
  const spare = voters.filter((node) => node.state !== "unreachable" && !node.stalled).length - majority;
  if (spare > 0)
    return {
      good: true,
      text: `Can lose ${spare === 1 ? "one more node" : `${spare} more nodes`}: yes`,
    };
  return { good: false, text: "Can lose one more node: no" };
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
function ReportCells({ report }: { report: Member | undefined }): JSX.Element[] {
  const { version, disk_free_bytes: free, disk_size_bytes: size, last_backup_ms: backup } = report ?? {};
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
  report: Member | undefined;
  lead: () => void; // makes it the leader
  key?: string;
}

function MemberRow({ node, report, lead }: RowProps): JSX.Element {
  const away = node.state === "unreachable";
  const silence = node.last_contact_ms ?? 0;
  return (
    <tr class={away ? "away" : ""}>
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
      {ReportCells({ report })}
      <td>
        {node.role === "voter" && node.state === "follower" && !node.stalled && (
          <button type="button" class="quiet" aria-label={`Make node ${node.id} the leader`} onClick={lead}>
            Make leader
          </button>
        )}
      </td>
    </tr>
  );
}

/** Only the leader knows how each member does, and any node asks it. While that fails, the node says what it knows itself. */
async function status(): Promise<ClusterStatus> {
  const own = await call<ClusterStatus>("cluster_status");
  if (own.leader_id === null || own.nodes.every((node) => node.state !== "unknown")) return own;
  return call<ClusterStatus>("cluster_status", { of_leader: true, timeout_ms: LEADER_MS }).catch(() => own);
}

export class Cluster extends Component<Record<string, never>, State> {
  override state: State = { node: null, status: null, rounds: [], samples: [], problem: "", refused: "" };
  private timers: number[] = [];

  override componentDidMount(): void {
    this.look();
    this.ask();
    call<Hello>("hello").then(
      (hello) => this.setState({ node: hello.node_id }),
      () => undefined, // look() reports the problem
    );
    this.timers = [
      window.setInterval(() => document.hidden || this.look(), LOOK_MS),
      window.setInterval(() => document.hidden || this.ask(), LOOK_MS),
    ];
  }

  override componentWillUnmount(): void {
    this.timers.map(window.clearInterval);
  }

  /** A silent member delays the response by a second, but the others report at once, so the round has the request's time. */
  private async ask(): Promise<void> {
    const time = performance.now();
    const answer = await call<ClusterStatus>("cluster_status", { figures: true }).catch(() => null);
    const { rounds } = this.state;
    if (answer !== null && rounds.every((round) => round.time < time))
      this.setState({ rounds: [...rounds, { time, members: answer.nodes }].slice(-KEPT) });
  }

  private async lead(id: number): Promise<void> {
    this.setState({ refused: "" });
    await call("cluster_transfer", { id }).catch((error) => this.setState({ refused: error.message }));
    await this.look();
  }

  private async look(): Promise<void> {
    try {
      const [known, now] = await Promise.all([status(), figures()]);
      const samples = [...this.state.samples, { time: performance.now(), figures: now }].slice(-KEPT);
      this.setState({ status: known, samples, problem: "" });
    } catch (error) {
      this.setState({ problem: (error as Error).message });
    }
  }

  private members(status: ClusterStatus): JSX.Element {
    const reports = this.state.rounds[this.state.rounds.length - 1]?.members ?? [];
    const { good, text, ask } = standing(status);
    return (
      <section>
        <h1>
          Cluster <Plain text={status.cluster ?? ""} />
        </h1>
        <p class={`standing ${good === null ? "" : good ? "good" : "bad"}`} role="status">
          {text} {ask && <a href={pageOf(ask)}>node {ask.id}</a>}
        </p>
        <p>{lastBackup(reports)}</p>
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
                <MemberRow
                  key={String(node.id)}
                  node={node}
                  report={reports.find((one) => one.id === node.id)}
                  lead={() => this.lead(node.id)}
                />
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

  private figures(samples: Sample[]): JSX.Element {
    return (
      <section class="one-node">
        <h2>Node {this.state.node} only</h2>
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
    const { status, rounds, samples, refused } = this.state;
    const problem = this.state.problem || refused;
    return (
      <div>
        {problem && (
          <p class="problem" role="alert">
            {problem}
          </p>
        )}
        {status && this.members(status)}
        {rounds.length > 1 && this.rates(rounds)}
        {samples.length > 1 && this.figures(samples)}
      </div>
    );
  }
}
