/**
 * Processors of Emmett on the subscriptions of annal.
 *
 * One that reactor() or projector() makes is a process: its checkpoint is in annal, and of several programs one works
 * while it holds the claim. A processor that was made elsewhere keeps its own checkpoint, and gets all events here.
 */

import {
  type AnyEvent,
  type DefaultRecord,
  EmmettError,
  getProjectorId,
  type MessageConsumer,
  type MessageConsumerOptions,
  type MessageProcessor,
  type ProjectorOptions,
  projector,
  type ReactorOptions,
  type ReadEvent,
  type ReadEventMetadataWithGlobalPosition,
  reactor,
} from "@event-driven-io/emmett";
import type { Client } from "./client.js";
import type { StoredEvent } from "./events.js";
import { newId } from "./events.js";
import { refuseUnknown } from "./options.js";
import { Process } from "./process.js";
import type { Query, QueryItem } from "./query.js";
import { endBySignal } from "./signals.js";

type Metadata = ReadEventMetadataWithGlobalPosition;
// biome-ignore lint/suspicious/noExplicitAny: processors of any events and any context run side by side
type AnyProcessor = MessageProcessor<any, any, any, any>;

/** What handlers get beside the event. `EventStore` is the one whose consumer it is. */
export interface AnnalHandlerContext<EventStore = unknown> extends DefaultRecord {
  eventStore: EventStore;
  client: Client;
}

export interface AnnalConsumerOptions extends MessageConsumerOptions {
  /** Which events come: { categories: "guestStay" }. Without it, all. */
  query?: Query;
}

type Durable<Options> = Omit<Options, "checkpoints" | "processingScope">;

export interface AnnalConsumer<EventStore = unknown> extends MessageConsumer {
  reactor<EventType extends AnyEvent = AnyEvent>(
    options: Durable<ReactorOptions<EventType, Metadata, AnnalHandlerContext<EventStore>>>,
  ): MessageProcessor<EventType, Metadata, AnnalHandlerContext<EventStore>>;
  projector<EventType extends AnyEvent = AnyEvent>(
    options: Durable<ProjectorOptions<EventType, Metadata, AnnalHandlerContext<EventStore>>>,
  ): MessageProcessor<EventType, Metadata, AnnalHandlerContext<EventStore>>;
}

/** An event as Emmett has it. */
export function recorded<EventType extends AnyEvent>(event: StoredEvent): ReadEvent<EventType, Metadata> {
  const metadata = {
    ...event.metadata,
    messageId: event.id,
    streamName: event.stream,
    streamPosition: BigInt(event.version),
    globalPosition: BigInt(event.position),
  };
  return { kind: "Event", type: event.type, data: event.data, metadata } as ReadEvent<EventType, Metadata>;
}

/** Only events of these types, where the query does not name any. */
function narrow(query: Query, types: readonly string[] | undefined): Query {
  if (types === undefined || types.length === 0) return query;
  const items: readonly QueryItem[] = Array.isArray(query) ? query : [query as QueryItem];
  return items.map((item) => ({ ...item, types: item.types ?? types }));
}

/** The processor was closed: what comes now is for its next start. */
class Ended extends Error {}

/** A processor while it runs. */
interface Runner {
  run(): Promise<void>;
  stop(): void;
}

export class Consumer<EventStore> implements AnnalConsumer<EventStore> {
  readonly consumerId: string;
  readonly processors: AnyProcessor[];
  isRunning = false;
  private readonly query: Query;
  private readonly context: AnnalHandlerContext<EventStore>;
  private readonly durable = new Map<AnyProcessor, Runner>();
  private runners: Runner[] = [];
  private running: Promise<void> = Promise.resolve();

  constructor(client: Client, eventStore: EventStore, options: AnnalConsumerOptions) {
    refuseUnknown(options, ["consumerId", "processors", "query"], "consumer()");
    this.consumerId = options.consumerId ?? newId();
    this.processors = [...(options.processors ?? [])];
    this.query = options.query ?? {};
    this.context = { eventStore, client };
  }

  reactor: AnnalConsumer<EventStore>["reactor"] = (options) => {
    const upcast = options.messageOptions?.schema?.versioning?.upcast;
    const types = upcast ? undefined : options.canHandle;
    return this.add(reactor(options as Parameters<typeof reactor>[0]), types, options.startFrom) as never;
  };

  projector: AnnalConsumer<EventStore>["projector"] = (options) => {
    const { projection, processorId = getProjectorId({ projectionName: projection.name ?? "unknown" }) } = options;
    const types = projection.eventsOptions?.schema?.versioning?.upcast ? undefined : projection.canHandle;
    const made = projector({ ...options, processorId } as unknown as Parameters<typeof projector>[0]);
    return this.add(made, types, options.startFrom) as never;
  };

  private add(processor: AnyProcessor, types: readonly string[] | undefined, startFrom: unknown): AnyProcessor {
    if (this.processors.some(({ id }) => id === processor.id)) {
      throw new EmmettError(`processor '${processor.id}' is already registered`);
    }
    const { client } = this.context;
    let [replayed, until] = [0, 0]; // events up to `until` come again, because startFrom says so
    const begin = async (stored: number) => {
      const place = await processor.start(this.context); // undefined when it runs already
      if (place === undefined) return replayed < until ? replayed : stored;
      if (place === "END") return client.head();
      if (place === "BEGINNING" && startFrom !== place) return stored;
      [replayed, until] = [place === "BEGINNING" ? 0 : Number(place.lastCheckpoint), stored];
      return replayed;
    };
    const handle = async (event: StoredEvent) => {
      if (!processor.isActive) throw new Ended();
      const result = await processor.handle([recorded(event)], this.context);
      if (result?.type === "STOP" && result.error) throw result.error;
      replayed = event.position;
      if (result?.type === "STOP") runner.stop();
    };
    const runner = new Process(client, processor.id, narrow(this.query, types), handle, { storeEvery: 1, begin });
    this.durable.set(processor, runner);
    this.processors.push(processor);
    return processor;
  }

  /** One that was made elsewhere, and knows itself how far it is. */
  private follower(processor: AnyProcessor): Runner {
    const { client } = this.context;
    const ending = new AbortController();
    const run = async () => {
      const place = await processor.start(this.context);
      const known = typeof place === "object" ? Number(place.lastCheckpoint) : 0;
      const after = place === "END" ? await client.head() : known;
      for await (const { events } of client.follow(this.query, { after, signal: ending.signal })) {
        for (const event of events) {
          if (ending.signal.aborted || !processor.isActive) return;
          const result = await processor.handle([recorded(event)], this.context);
          if (result?.type !== "STOP") continue;
          if (result.error) throw result.error;
          return;
        }
      }
    };
    return { run, stop: () => ending.abort() };
  }

  /** An error ends its processor alone, as in the other stores of Emmett: it is a warning of the program. */
  private async run(processor: AnyProcessor, runner: Runner): Promise<void> {
    try {
      await runner.run();
    } catch (error) {
      if (!(error instanceof Ended)) {
        const said = error instanceof Error ? (error.stack ?? error.message) : String(error);
        process.emitWarning(`processor '${processor.id}' has ended: ${said}`, "AnnalWarning");
      }
    } finally {
      await processor.close(this.context);
    }
  }

  /** Resolves when all processors have ended: by stop(), by their own will, or by an error. */
  start = (): Promise<void> => {
    if (this.isRunning) return this.running;
    if (this.processors.length === 0) {
      return Promise.reject(new EmmettError("Cannot start consumer without at least a single processor"));
    }
    this.isRunning = true;
    const ended = endBySignal(() => this.end());
    this.runners = this.processors.map((processor) => this.durable.get(processor) ?? this.follower(processor));
    const running = this.processors.map((processor, place) => this.run(processor, this.runners[place] as Runner));
    this.running = Promise.all(running).then(() => {
      this.isRunning = false;
      ended();
    });
    return this.running;
  };

  private end(): void {
    for (const runner of this.runners) runner.stop();
  }

  /** Ends when the events in hand are done. */
  stop = async (): Promise<void> => {
    this.end();
    await this.running;
  };

  close = (): Promise<void> => this.stop();
}
