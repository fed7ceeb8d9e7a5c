/** Loads the progress of consumer groups and single consumers. */
import { type Checkpoint, call, hasCode, type Page, type Ping, PROMPTLY, type QueryItem } from "./api";
import { milliseconds } from "./text";

export interface FailedEvent {
  position: number;
  attempts: number;
  reason: string;
}

export interface OpenEvent extends FailedEvent {
  member?: string;
  leased_ms?: number;
}

export interface Group {
  group: string;
  revision: number;
  query: QueryItem[] | "all";
  key: "stream" | "none" | { tag: string };
  lease_ms: number;
  max_attempts: number;
  max_parked: number;
  delay_ms?: number;
  next_due?: number | null;
  floor: number;
  lag_ms: number;
  waiting: number;
  leased: number;
  parked: number;
  halted: boolean;
  members: { member: string; leased: number }[];
  parked_events?: FailedEvent[];
  details: {
    fetching: string[];
    silent_ms: number;
    retrying: number;
    blocked: number;
    blocked_ms?: number;
    scanning: boolean;
    full: boolean;
    oldest?: OpenEvent;
    failing?: OpenEvent;
    stopped?: string;
  };
}

export interface Claim {
  holder?: string;
  renewed?: boolean;
  failure?: { position?: number; reason: string };
}

export interface Consumer extends Checkpoint {
  behind: number; // positions, up to the last event
  lagSeconds: number | null; // null: the token may not read the next event
  unchangedSeconds: number; // since the checkpoint was stored
  claim: Claim | string; // a string says why it is unknown
}

interface Listing {
  next: string | null;
  end: boolean;
}

/** For requests that need the leader: the view reports a missing leader sooner than the default timeout would. */
export const TO_LEADER = { timeout_ms: 5000 };
const PAGE = 1000;
const CONSUMERS_SHOWN = 100;

/** An import's checkpoint marks no place in the log: it counts rows of PostgreSQL, or holds back a category's timers. */
export function importOf({ consumer }: Checkpoint): "rows" | "timers" | undefined {
  if (consumer.endsWith("-annal.import")) return "timers";
  return consumer.startsWith("moved-in:") ? "rows" : undefined;
}

/** Returns the age of the group's oldest waiting event, including those that a parked event blocks. */
export function lagSecondsOf({ lag_ms, details }: Group): number {
  return Math.max(lag_ms, details.blocked_ms ?? 0) / 1000;
}

/** Returns the leased events by member, including the members that are waiting for events. */
export function workersOf(group: Group): Map<string, number> {
  const workers = new Map(group.details.fetching.map((member) => [member, 0]));
  for (const { member, leased } of group.members) workers.set(member, leased);
  return workers;
}

/** A grant for one exact name permits no listing, so the prefix is then tried as a name. */
async function orByName<Item>(error: unknown, name: string, get: () => Promise<Item>): Promise<Item[]> {
  if (!hasCode(error, "ACCESS_DENIED") || name === "") throw error;
  try {
    return [await get()];
  } catch (second) {
    if (hasCode(second, "NOT_FOUND")) return [];
    throw error;
  }
}

/** Returns all groups with the prefix, the largest lag first. */
export async function listGroups(prefix: string): Promise<Group[]> {
  const groups: Group[] = [];
  const common = { details: true, ...TO_LEADER };
  try {
    for (let after: string | null = ""; after !== null;) {
      const params: object = { prefix, after, limit: PAGE, ...common };
      const page = await call<Listing & { groups: Group[] }>("group_list", params);
      groups.push(...page.groups);
      after = page.next;
    }
  } catch (error) {
    return orByName(error, prefix, () => call<Group>("group_get", { group: prefix, limit: 1, ...common }));
  }
  // Whole seconds keep groups with the same lag from changing places on every load.
  return groups.sort((a, b) => Math.floor(lagSecondsOf(b)) - Math.floor(lagSecondsOf(a)));
}

/** Returns when the first event after a position was stored: in milliseconds, "none" or "unreadable". */
async function storedAfter(position: number): Promise<number | "none" | "unreadable"> {
  try {
    for (let from = position + 1; ;) {
      const page = await call<Page>("read_all", { from, limit: 1, max_bytes: 1 });
      const first = page.events[0];
      if (page.narrowed) return "unreadable";
      if (first !== undefined) return milliseconds(first.created);
      if (page.end) return "none";
      from = page.next;
    }
  } catch (error) {
    if (hasCode(error, "ACCESS_DENIED")) return "unreadable";
    throw error;
  }
}

/** The results of storedAfter. They rarely change, and a read may transfer a large event. */
const storedTimes = new Map<number, number | "unreadable">();
const STORED_TIMES_MS = 60_000;
window.setInterval(() => storedTimes.clear(), STORED_TIMES_MS);

async function lagOf(checkpoint: Checkpoint, ping: Ping): Promise<Pick<Consumer, "behind" | "lagSeconds">> {
  const { position } = checkpoint;
  const behind = importOf(checkpoint) ? 0 : ping.last_event - position;
  const since = behind > 0 ? (storedTimes.get(position) ?? (await storedAfter(position))) : "none";
  // Later events that were deleted or have expired are no lag, as in the metrics.
  if (since === "none") return { behind: 0, lagSeconds: 0 };
  storedTimes.set(position, since);
  return { behind, lagSeconds: since === "unreadable" ? null : (milliseconds(ping.time) - since) / 1000 };
}

async function claimOf({ consumer, epoch }: Checkpoint): Promise<Claim | string> {
  if (epoch === 0) return "it has never claimed its checkpoint";
  try {
    return await call<Claim>("claim_get", { consumer, ...TO_LEADER });
  } catch (error) {
    return (error as Error).message;
  }
}

async function consumersOf(checkpoints: Checkpoint[]): Promise<Consumer[]> {
  const ping = await call<Ping>("ping", PROMPTLY);
  // Without a leader, each request would wait for its timeout, so one request is tried first.
  const probed = checkpoints.find(({ epoch }) => epoch > 0);
  const probe = probed ? await claimOf(probed) : {};
  return Promise.all(
    checkpoints.map(async (one) => ({
      ...one,
      ...(await lagOf(one, ping)),
      unchangedSeconds: (milliseconds(ping.time) - milliseconds(one.updated)) / 1000,
      claim: one === probed || (one.epoch > 0 && typeof probe === "string") ? probe : await claimOf(one),
    })),
  );
}

export async function getCheckpoint(consumer: string, params: object = {}): Promise<Checkpoint> {
  return { ...(await call<Checkpoint>("checkpoint_get", { consumer, ...params })), consumer };
}

export async function getConsumer(consumer: string, atLeast: number): Promise<Consumer> {
  const [found] = await consumersOf([await getCheckpoint(consumer, { consistency: { at_least: atLeast } })]);
  return found as Consumer;
}

/** A page can be short or empty before the end, because the journals of groups count toward its limit. */
async function listCheckpoints(prefix: string, start: string): Promise<Checkpoint[]> {
  const checkpoints: Checkpoint[] = [];
  for (let after: string | null = start; after !== null && checkpoints.length <= CONSUMERS_SHOWN;) {
    const params: object = { prefix, after, limit: PAGE };
    const page = await call<Listing & { checkpoints: Checkpoint[] }>("checkpoint_list", params);
    checkpoints.push(...page.checkpoints);
    after = page.next;
  }
  return checkpoints;
}

export interface ConsumerPage {
  consumers: Consumer[];
  next: string | undefined;
}

export async function listConsumers(prefix: string, after: string): Promise<ConsumerPage> {
  const found = await listCheckpoints(prefix, after).catch((error) =>
    orByName(error, prefix, () => getCheckpoint(prefix)),
  );
  const shown = found.slice(0, CONSUMERS_SHOWN);
  const next = found.length > shown.length ? shown[shown.length - 1]?.consumer : undefined;
  return { consumers: await consumersOf(shown), next };
}
