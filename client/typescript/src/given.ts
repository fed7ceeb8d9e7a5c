/** Tests of decisions without a server: given these events, expect those. */

import { AssertionError } from "node:assert";
import { inspect } from "node:util";
import { type Appender, eventList, type ReadyEvent } from "./append.js";
import type { Client } from "./client.js";
import { checkFold, type Fold, initialState, knownEvents } from "./decisions.js";
import { EventIdConflict } from "./errors.js";
import type { AnyEvents, Appended, Made, NewEvent, NewEvents, RawEvent, StoredEvent } from "./events.js";
import { idFromBytes } from "./ids.js";
import { NOT_JSON, parseJson, serializable } from "./payload.js";
import { matches, type Query, queryToWire } from "./query.js";
import { isSameData } from "./realms.js";

/** Stands in for a client in code that calls decide() or update(). Timeouts and snapshots have no effect. */
export interface Given<Events = AnyEvents> extends Pick<Client<Events>, "decide" | "update"> {
  /**
   * Throws an AssertionError unless the decisions since the last expect() have appended exactly these events. It
   * compares streams, types, data and tags, and the metadata of expected events that have some.
   */
  expect(events?: NewEvents<Events>): void;
}

function payload(bytes: Uint8Array = new Uint8Array()): unknown {
  const value = parseJson(bytes);
  return value === NOT_JSON ? Uint8Array.from(bytes) : value;
}

function resultOf(stored: readonly RawEvent[], duplicate: boolean): Appended {
  const [[firstPosition, , created], [position, version]] = [stored[0] as RawEvent, stored.at(-1) as RawEvent];
  const versions = Object.fromEntries(stored.map((raw) => [raw[4], raw[1]]));
  return serializable({ firstPosition, position, version, versions, duplicate, createdNs: BigInt(created) });
}

type Decision = (events: StoredEvent[]) => Made | Promise<Made>;

class History {
  private readonly log: RawEvent[] = [];
  private readonly versions = new Map<string, number>();
  private unchecked: ReadyEvent[] = [];

  constructor(
    private readonly appender: Appender,
    events: readonly NewEvent[],
  ) {
    this.add(appender.encode(events, [], true), 0n); // without validation, because the data may have an earlier form
  }

  decide(query: Query, decision: Decision): Promise<Appended | null> {
    return this.run(query, decision);
  }

  private async run(query: Query, decision: Decision, updated?: string): Promise<Appended | null> {
    const { appender } = this;
    const expanded = appender.registry.handled(query);
    queryToWire(expanded); // rejects an invalid query, as the client does
    const events = this.log.filter((raw) => matches(expanded, { stream: raw[4], type: raw[5], tags: raw[8] }));
    const made = eventList(await decision(await knownEvents(appender.requests, { events })));
    if (made.length === 0) return null;
    const ready = appender.encode(made);
    if (updated) appender.registry.checkUpdate(updated, ready);
    appender.checkQueriedTags({ failIf: expanded }, made, ready);
    await appender.validate(made, ready);
    const stored = this.log.filter((raw) => ready.some(({ wire }) => Buffer.compare(wire.id, raw[3]) === 0));
    if (stored.length > 0) {
      const wanted = ready.map(({ wire, stream }, index) => [
        (stored[0] as RawEvent)[0] + index,
        idFromBytes(wire.id),
        stream,
      ]);
      const found = stored.map((raw) => [raw[0], idFromBytes(raw[3]), raw[4]]);
      if (isSameData(found, wanted)) return resultOf(stored, true);
      throw new EventIdConflict("only some of the event IDs are already stored, or in another order or stream");
    }
    this.unchecked.push(...ready);
    this.add(ready, BigInt(Date.now()) * 1_000_000n);
    return resultOf(this.log.slice(-ready.length), false);
  }

  async update(
    stream: string,
    how: Fold<unknown, StoredEvent>,
    decision: (state: unknown) => Made | Promise<Made>,
  ): Promise<Appended | null> {
    checkFold(how);
    const onEvents: Decision = async (events) => {
      let state = await initialState(how);
      for (const event of events) state = how.fold(state, event);
      return decision(state);
    };
    return this.run({ streams: stream }, onEvents, stream);
  }

  expect(events: NewEvents = []): void {
    const wanted = eventList(events);
    const compared = ({ stream, id, wire }: ReadyEvent, index: number) => ({
      // An event without a stream and tags gets a stream that is named after its ID.
      ...(stream !== `event-${id}` && { stream }),
      type: this.appender.registry.currentName(wire.type),
      data: payload(wire.data),
      tags: [...new Set(wire.tags)].sort(),
      ...(wanted[index]?.metadata !== undefined && { metadata: payload(wire.metadata) }),
    });
    const [actual, expected] = [this.unchecked.map(compared), this.appender.encode(wanted).map(compared)];
    this.unchecked = [];
    if (isSameData(actual, expected)) return;
    const shown = (list: object[]) => (list.length > 0 ? inspect(list, { depth: null }) : "no events");
    const message = `expected ${shown(expected)}\nbut the decision appended ${shown(actual)}`;
    throw new AssertionError({ message, actual, expected, operator: "deepStrictEqual" });
  }

  private add(events: readonly ReadyEvent[], createdNs: bigint): void {
    for (const { stream, wire } of events) {
      const { id, type, data, metadata = new Uint8Array(), tags = [] } = wire;
      const version = (this.versions.get(stream) ?? 0) + 1;
      this.versions.set(stream, version);
      this.log.push([this.log.length + 1, version, createdNs, id, stream, type, data, metadata, tags]);
    }
  }
}

/**
 * Return a stand-in for `store` that holds these events in memory. Call its decide() or update(), and then expect(). A
 * decision receives only the events that match its query or stream. `store` supplies the event types, upcasters and
 * former names, and opens no connection.
 */
export function given<Events>(store: Client<Events>, events: NewEvents<Events> | NewEvents = []): Given<Events> {
  if (!store?.appender) throw new TypeError("invalid store: expected a client, as in given(connect(), events)");
  return new History(store.appender, eventList(events as Made)) as never;
}
