/** Says whether the node's data is current, and whether the cluster is healthy. */
import { h } from "preact";
import { type ClusterStatus, call, hasCode, type Member, type Ping, PROMPTLY, probe } from "./api";
import { Polling } from "./polling";
import { address } from "./route";
import { Plain } from "./text";

const PING_MS = 1000;
const LEADER_MS = 1000; // to wait for the leader's view of the members

function whyStale({ leader, stalled, corrupt }: Ping): string {
  if (corrupt) return "This node's data is corrupt.";
  if (leader === null) return "This node has no leader.";
  return stalled === "behind" ? "This node is behind the others." : "";
}

/** Warns above every view if the node does not respond, or cannot know that its data is current. */
export class Freshness extends Polling<Ping, Record<string, never>> {
  private clusterId: string | null = null;

  /** After a restore, or with a new store at this address, nothing that the views remember is valid. */
  protected override async load(): Promise<Ping> {
    const ping = await probe();
    this.clusterId ??= ping.cluster_id ?? null;
    if (ping.cluster_id && ping.cluster_id !== this.clusterId) location.reload();
    return ping;
  }

  protected override restMs(): number {
    return PING_MS;
  }

  override render(): JSX.Element | null {
    const { data, problem } = this.state;
    const reason = data ? whyStale(data) : problem;
    if (reason === "") return null;
    return (
      <p class={data ? "stale" : "stale silent"} role="alert">
        <strong>The data shown may be stale.</strong> <Plain text={reason} />
      </p>
    );
  }
}

/** Returns the members with their own reports, and with the states that only the leader knows, if it responds. */
export async function clusterStatus(): Promise<ClusterStatus> {
  const own = await call<ClusterStatus>("cluster_status", { figures: true, ...PROMPTLY });
  if (own.leader_id === null || own.nodes.every((node) => node.state !== "unknown")) return own;
  const known = await call<ClusterStatus>("cluster_status", { of_leader: true, timeout_ms: LEADER_MS }).catch(
    () => own,
  );
  return { ...known, nodes: known.nodes.map((node) => ({ ...own.nodes.find(({ id }) => id === node.id), ...node })) };
}

/** The leader never contacts a spare, so only the poll of its version tells whether it responds. */
export function isSilent(node: Member): boolean {
  return node.version === null || (node.state === "unreachable" && node.role !== "spare");
}

/** Returns the cluster's health in words, and its style. */
function standing({ nodes, leader_id }: ClusterStatus): [text: string, style: string] {
  const leader = nodes.find((node) => node.id === leader_id);
  const voters = nodes.filter((node) => node.role === "voter");
  const silent = nodes.filter(isSilent).map(({ id }) => `Node ${id} is not responding. `);
  let warning = silent.join("");
  if (leader === undefined) return [`${warning}No leader: appends fail until a majority is back`, "bad"];
  if (isSilent(leader)) return [`${warning}The leader is node ${leader.id}, so appends do not complete`, "bad"];
  if (leader.stalled) return ["The leader is stalled: appends do not complete. Check the disks and the network", "bad"];
  const isUnfit = (node: Member): boolean => /disk-full|corrupt/.test(node.state);
  const unfit = voters.filter(isUnfit);
  const faults = unfit.map(({ id, state }) => `Node ${id} ${state === "corrupt" ? "is corrupt" : "has a full disk"}. `);
  if (isUnfit(leader) || 2 * unfit.length >= voters.length) return [`${faults.join("")}Appends fail`, "bad"];
  warning += faults.join("");
  if (voters.length === 1) return [`${warning}Single node: the data is not replicated`, warning && "bad"];
  if (voters.some((node) => node.state === "unknown"))
    return [`${warning}The leader, node ${leader.id}, has not reported the members' states`, "bad"];
  const able = voters.filter((node) => !isSilent(node) && !node.stalled && !isUnfit(node));
  const spare = able.length - (Math.floor(voters.length / 2) + 1);
  if (spare <= 0) return [`${warning}Can lose one more node: no`, "bad"];
  return [`${warning}Can lose ${spare === 1 ? "one more node" : `${spare} more nodes`}: yes`, warning ? "bad" : "good"];
}

export function Standing({ status }: { status: ClusterStatus }): JSX.Element {
  const [text, style] = standing(status);
  return <span class={`standing ${style}`}>{text}</span>;
}

/** The audit log records denials, so a token without the `operate` grant asks only once. */
let mayAsk = true;

/** Shows the headline of the Cluster view on the start page. */
export class Headline extends Polling<ClusterStatus | null, Record<string, never>> {
  protected override async load(): Promise<ClusterStatus | null> {
    if (!mayAsk) return null;
    return clusterStatus().catch((error) => {
      if (!hasCode(error, "ACCESS_DENIED")) throw error;
      mayAsk = false;
      return null;
    });
  }

  override render(): JSX.Element | null {
    const { data, problem } = this.state;
    if (!mayAsk) return null;
    return (
      <p class="headline">
        <a href={address("cluster")}>Cluster</a>{" "}
        {data ? <Standing status={data} /> : <span class="dim">{problem ? "Unknown" : "…"}</span>}
      </p>
    );
  }
}
