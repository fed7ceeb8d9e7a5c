/** The event store of the Emmett adapter. */

import type {
  AggregateStreamOptions,
  AggregateStreamResult,
  AppendToStreamOptions,
  AppendToStreamResultWithGlobalPosition,
  Event,
  EventStore,
  ExpectedStreamVersion,
  ReadEvent,
  ReadEventMetadataWithGlobalPosition,
  ReadStreamOptions,
  ReadStreamResult,
} from "@event-driven-io/emmett";
import type { Client } from "./client.js";
import {
  type AnnalConsumer,
  type AnnalConsumerOptions,
  type Emmett,
  EmmettConsumer,
  recorded,
} from "./emmett-consumer.js";
import { AnnalError, StreamNotFound, WrongExpectedVersion } from "./errors.js";
import type { Expected, NewEvent } from "./events.js";
import { isRecord, refuseUnknown } from "./options.js";

type Metadata = ReadEventMetadataWithGlobalPosition;
type Reading<EventType extends Event, Payload extends Event> = ReadStreamOptions<bigint, EventType, Payload>;
type Appending<EventType extends Event, Payload extends Event> = AppendToStreamOptions<bigint, EventType, Payload>;

export interface AnnalEventStoreOptions {
  /**
   * Lets aggregateStream() use the remaining events of a truncated stream: of any stream, or of those whose name the
   * function accepts. Otherwise, it fails with the code STREAM_TRUNCATED.
   */
  partial?: boolean | ((stream: string) => boolean) | undefined;
}

export interface AnnalEventStore extends EventStore<Metadata> {
  appendToStream<EventType extends Event, EventPayloadType extends Event = EventType>(
    streamName: string,
    events: EventType[],
    options?: Appending<EventType, EventPayloadType>,
  ): Promise<AppendToStreamResultWithGlobalPosition>;
  /** Creates a consumer, which feeds new events to its processors. */
  consumer(options?: AnnalConsumerOptions): AnnalConsumer<AnnalEventStore>;
}

/** Replaces each bigint with a string of its digits, as Emmett's own stores do. */
function withoutBigints(value: unknown): unknown {
  if (typeof value === "bigint") return value.toString();
  if (Array.isArray(value)) return value.map(withoutBigints);
  if (!isRecord(value) || Symbol.iterator in value || Symbol.asyncIterator in value) return value;
  if (typeof value.toJSON === "function") return withoutBigints(value.toJSON());
  return Object.fromEntries(Object.entries(value).map(([name, part]) => [name, withoutBigints(part)]));
}

export class Store implements AnnalEventStore {
  /** Events whose append had no certain end: the same objects are stored once. */
  private readonly unsettled = new WeakMap<object, NewEvent>();

  constructor(
    private readonly emmett: Emmett,
    private readonly client: Client,
    private readonly options: AnnalEventStoreOptions = {},
  ) {
    refuseUnknown(options, ["partial"], "getAnnalEventStore()");
  }

  // ---- read ----

  /** The version of a stream in which a read found nothing behind `after`. */
  private async versionOf(stream: string, after: number, to: number): Promise<[version: number, exists: boolean]> {
    try {
      const { state, version, firstVersion, events } = await this.client.streamInfo(stream);
      if (state !== "live") return [0, false];
      const isNew = events > 0 && Math.max(after + 1, firstVersion) <= Math.min(to, version);
      return isNew ? [after, after > 0] : [version, true]; // what came since then was not read
    } catch (error) {
      if (error instanceof StreamNotFound) return [0, false];
      throw error;
    }
  }

  /** Throws if events since `from` were truncated. Those from before the stream was recreated do not count. */
  private async checkComplete(stream: string, from: number): Promise<void> {
    const { partial } = this.options;
    if (typeof partial === "function" ? partial(stream) : partial) return;
    const {
      state,
      first_version: first,
      recreated_version: recreated,
    } = await this.client.call("stream_info", { stream });
    if (state !== "live" || first <= Math.max(from, recreated ?? 1)) return;
    const fix = "if the state does not need them, pass { partial: true } to getAnnalEventStore()";
    const message = `the events of '${stream}' before version ${first} were truncated; ${fix}`;
    throw new AnnalError(message, { code: "STREAM_TRUNCATED", stream });
  }

  private async scan<EventType extends Event, Payload extends Event>(
    stream: string,
    options: Reading<EventType, Payload>,
    each: (event: ReadEvent<EventType, Metadata>) => void,
  ): Promise<{ currentStreamVersion: bigint; streamExists: boolean }> {
    const { from = 1n, to, maxCount, expectedStreamVersion, schema } = options;
    const after = Math.max(Number(from) - 1, 0);
    const range = { to: to === undefined ? undefined : Number(to), limit: maxCount ? Number(maxCount) : undefined };
    let version = 0;
    for await (const event of this.client.read(stream, { after, ...range })) {
      version = event.version;
      each(
        this.emmett.upcastRecordedMessage(recorded<Payload>(event), schema?.versioning) as ReadEvent<
          EventType,
          Metadata
        >,
      );
    }
    let exists = version > 0;
    if (!exists) [version, exists] = await this.versionOf(stream, after, range.to ?? Number.POSITIVE_INFINITY);
    const currentStreamVersion = BigInt(version);
    this.emmett.assertExpectedVersionMatchesCurrent(currentStreamVersion, expectedStreamVersion, 0n);
    return { currentStreamVersion, streamExists: exists };
  }

  readStream = async <EventType extends Event, EventPayloadType extends Event = EventType>(
    streamName: string,
    options: Reading<EventType, EventPayloadType> = {},
  ): Promise<ReadStreamResult<EventType, Metadata>> => {
    const events: ReadEvent<EventType, Metadata>[] = [];
    const found = await this.scan(streamName, options, (event) => events.push(event));
    return { ...found, events };
  };

  aggregateStream = async <State, EventType extends Event, EventPayloadType extends Event = EventType>(
    streamName: string,
    options: AggregateStreamOptions<State, EventType, Metadata, EventPayloadType>,
  ): Promise<AggregateStreamResult<State>> => {
    const evolve = options.evolve as (state: State, event: ReadEvent<EventType, Metadata>) => State;
    const from = Math.max(Number(options.read?.from ?? 1), 1);
    let state = options.initialState();
    let count = 0;
    const found = await this.scan<EventType, EventPayloadType>(streamName, options.read ?? {}, (event) => {
      state = evolve(state, event);
      count++;
    });
    if (found.streamExists && from + count - 1 < found.currentStreamVersion) await this.checkComplete(streamName, from);
    return { ...found, state };
  };

  streamExists = async (streamName: string): Promise<boolean> => {
    const [, exists] = await this.versionOf(streamName, 0, 0);
    return exists;
  };

  // ---- append ----

  private toAppend(stream: string, event: Event, stored: Event): NewEvent {
    const before = this.unsettled.get(event);
    if (before?.stream === stream) return before;
    const { type, data, metadata } = stored as Event & { metadata?: unknown };
    return { stream, type, data: withoutBigints(data), metadata: withoutBigints(metadata) };
  }

  /** To Emmett, a deleted stream does not exist and has version 0, although its versions continue if it is recreated. */
  private expectationOf(version: ExpectedStreamVersion): Expected {
    if (version === this.emmett.NO_CONCURRENCY_CHECK) return "any";
    if (version === this.emmett.STREAM_EXISTS) return "stream_exists";
    return version === this.emmett.STREAM_DOES_NOT_EXIST || Number(version) === 0 ? "no_stream" : Number(version);
  }

  appendToStream = async <EventType extends Event, EventPayloadType extends Event = EventType>(
    streamName: string,
    events: EventType[],
    options: Appending<EventType, EventPayloadType> = {},
  ): Promise<AppendToStreamResultWithGlobalPosition> => {
    if (events.length === 0) throw new this.emmett.ValidationError("At least one event is required");
    const { expectedStreamVersion = this.emmett.NO_CONCURRENCY_CHECK, schema } = options;
    const stored: Event[] = this.emmett.downcastRecordedMessages(events, schema?.versioning);
    const made = events.map((event, place) => this.toAppend(streamName, event, stored[place] as Event));
    const expect = this.expectationOf(expectedStreamVersion);
    try {
      const { version, position } = await this.client.append(made, { expect });
      for (const event of events) this.unsettled.delete(event);
      return {
        nextExpectedStreamVersion: BigInt(version),
        lastEventGlobalPosition: BigInt(position),
        createdNewStream: expect === "no_stream" || version === events.length,
      };
    } catch (error) {
      if (error instanceof AnnalError && error.outcomeUnknown) {
        events.forEach((event, place) => {
          this.unsettled.set(event, made[place] as NewEvent);
        });
      }
      if (!(error instanceof WrongExpectedVersion) || error.outcomeUnknown) throw error;
      const [violation] = error.violations;
      const current = violation?.state === "live" ? BigInt(violation.actual) : 0n;
      const conflict = new this.emmett.ExpectedVersionConflictError(current, expectedStreamVersion);
      conflict.cause = error;
      throw conflict;
    }
  };

  // ---- follow ----

  consumer = (options: AnnalConsumerOptions = {}): AnnalConsumer<AnnalEventStore> =>
    new EmmettConsumer<AnnalEventStore>(this.emmett, this.client, this, options);
}
