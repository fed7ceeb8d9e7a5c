/** Finds out which of the shown events have changed, so that a view does not download the others again. */
import { type Change, call, changesAfter, type Ping, PROMPTLY, type QueryItem, type StoredEvent } from "./api";

/** Added tags and changed grants have no notification, so all events are read again at this interval. */
const REREAD_MS = 60_000;

export interface Shown {
  events: StoredEvent[];
  head: number; // of the log, up to which the events are known to be current
  readMs: number; // when all of them were last read
}

export function isRemoved(event: StoredEvent, { position, life }: Change): boolean {
  if (event.stream !== life.stream || event.position > position) return false;
  return life.what === "truncated" ? event.version < (life.before ?? 0) : life.what !== "undeleted";
}

interface Check {
  outdated: StoredEvent[];
  isUndeleted: boolean; // a stream that the query could match
  lastEvent: number;
  checked: Omit<Shown, "events">; // applies once the outdated events have been read again
}

/** Returns what has happened to the events of a query. If the node cannot tell, all of them are outdated. */
export async function check({ events, head, readMs }: Shown, query: QueryItem[]): Promise<Check> {
  const [ping, nowMs] = [await call<Ping>("ping", PROMPTLY), performance.now()];
  const changes = ping.head === head ? [] : await changesAfter(head, query).catch(() => null);
  const isAll = changes === null || nowMs - readMs > REREAD_MS;
  const isChanged = (event: StoredEvent): boolean =>
    isAll || changes.some((change) => change.life.positions?.includes(event.position) || isRemoved(event, change));
  return {
    outdated: events.filter(isChanged),
    isUndeleted: changes?.some(({ life }) => life.what === "undeleted") ?? false,
    lastEvent: ping.last_event,
    checked: { head: ping.head, readMs: isAll ? nowMs : readMs },
  };
}
