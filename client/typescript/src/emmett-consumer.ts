/**
 * Processors of Emmett on the subscriptions of annal.
 *
 * One that reactor() or projector() makes is a process: its checkpoint is in annal, and of several programs one works
 * while it holds the claim. A processor that was made elsewhere keeps its own checkpoint, and gets all events here.
 */

import type * as EmmettModule from "@event-driven-io/emmett";
import type {
  AnyEvent,
  DefaultRecord,
  MessageConsumer,
  MessageConsumerOptions,
  MessageProcessor,
  ProjectorOptions,
  ReactorOptions,
  ReadEvent,
  ReadEventMetadataWithGlobalPosition,
} from "@event-driven-io/emmett";
import type { Client } from "./client.js";
import { Process, type ProcessOptions } from "./consumers/process.js";
import { Interrupted } from "./consumers/runner.js";
import { AccessDenied, CheckpointConflict } from "./errors.js";
import type { StoredEvent } from "./events.js";
import { newId } from "./ids.js";
import { refuseUnknown } from "./options.js";
import type { Query, QueryItem } from "./query.js";
import { follow } from "./reads.js";
import { endBySignal } from "./signals.js";
import { reasonOf, warn } from "./warnings.js";

/** Emmett has separate classes in its ES module and CommonJS builds, so each entry point passes in its own. */
export type Emmett = typeof EmmettModule;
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
  /** Lets a processor select more events than before, and says whether to "deliver" or "skip" the earlier ones. */
  widen?: "deliver" | "skip";
  /** Lets a processor select fewer events than before. */
  narrow?: boolean;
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

/** The options that identify a processor, and where it starts. */
type Identity = { partition?: string | undefined; version?: number | undefined; startFrom?: unknown };

/** A processor while it runs. */
interface Runner {
  run(): Promise<void>;
  stop(): void;
}

export class EmmettConsumer<EventStore> implements AnnalConsumer<EventStore> {
  readonly consumerId: string;
  readonly processors: AnyProcessor[];
  isRunning = false;
  private readonly query: Query;
  private readonly context: AnnalHandlerContext<EventStore>;
  private readonly change: Pick<ProcessOptions, "widen" | "narrow">;
  private readonly durable = new Map<AnyProcessor, Process>();
  private runners: Runner[] = [];
  private running: Promise<void> = Promise.resolve();

  constructor(
    private readonly emmett: Emmett,
    client: Client,
    eventStore: EventStore,
    options: AnnalConsumerOptions,
  ) {
    refuseUnknown(options, ["consumerId", "processors", "query", "widen", "narrow"], "consumer()");
    this.consumerId = options.consumerId ?? newId();
    this.processors = [...(options.processors ?? [])];
    if ("query" in options && !options.query) throw new TypeError("query is unset; specify a query, or omit the key");
    this.query = options.query ?? {};
    this.change = { widen: options.widen, narrow: options.narrow };
    this.context = { eventStore, client };
  }

  reactor: AnnalConsumer<EventStore>["reactor"] = (options) => {
    const upcast = options.messageOptions?.schema?.versioning?.upcast;
    const types = upcast ? undefined : options.canHandle;
    return this.add(this.emmett.reactor(options as never), types, options) as never;
  };

  projector: AnnalConsumer<EventStore>["projector"] = (options) => {
    const { projection, processorId = this.emmett.getProjectorId({ projectionName: projection.name ?? "unknown" }) } =
      options;
    const types = projection.eventsOptions?.schema?.versioning?.upcast ? undefined : projection.canHandle;
    const made = this.emmett.projector({ ...options, processorId } as never);
    return this.add(made, types, options) as never;
  };

  /** Returns "ID", or "ID:PARTITION:VERSION" unless both are the defaults. Emmett keeps a checkpoint for each. */
  private checkpointName(id: string, identity: Identity): string {
    const { defaultProcessorPartition, defaultProcessorVersion } = this.emmett;
    const { partition = defaultProcessorPartition, version = defaultProcessorVersion } = identity;
    const isDefault = partition === defaultProcessorPartition && version === defaultProcessorVersion;
    return isDefault ? id : `${id}:${partition}:${version}`;
  }

  /**
   * Earlier clients stored the checkpoint of every partition and version under the processor's ID. The first processor
   * with that ID that this client runs takes it over. A marker records this, so that later ones start on their own.
   */
  private async adoptCheckpoint(id: string, name: string): Promise<void> {
    const { client } = this.context;
    const get = (consumer: string) => client.checkpointGet(consumer, { consistency: "linearizable" });
    const marker = `${id}:upgraded`;
    try {
      const shared = await get(id);
      if ((name !== id && !shared) || (await get(marker))) return;
      const isInUse = [...this.durable.values()].some((other) => other.name === id);
      if (shared && !isInUse && !(await get(name))) {
        await client.checkpointPut(name, shared.position, { ifPosition: 0 });
        warn(`processor '${name}' continues from the checkpoint '${id}', which you can delete after the upgrade`);
      }
      await client.checkpointPut(marker, Number.MAX_SAFE_INTEGER); // at this position, it never shows a lag
    } catch (error) {
      // Another instance was first, or the account may use only its processor's checkpoint.
      if (!(error instanceof CheckpointConflict || error instanceof AccessDenied)) throw error;
    }
  }

  private add(processor: AnyProcessor, types: readonly string[] | undefined, identity: Identity): AnyProcessor {
    const name = this.checkpointName(processor.id, identity);
    if (this.processors.some((other) => (this.durable.get(other)?.name ?? other.id) === name)) {
      throw new this.emmett.EmmettError(`processor '${name}' is already registered`);
    }
    const { client } = this.context;
    let [replayed, until] = [0, 0]; // events up to `until` come again, because startFrom says so
    const begin = async (stored: number) => {
      const place = await processor.start(this.context); // undefined when it runs already
      if (place === undefined) return replayed < until ? replayed : stored;
      if (place === "END") return client.head();
      if (place === "BEGINNING" && identity.startFrom !== place) return stored;
      [replayed, until] = [place === "BEGINNING" ? 0 : Number(place.lastCheckpoint), stored];
      return replayed;
    };
    const handle = async (event: StoredEvent) => {
      if (!processor.isActive) {
        runner.stop();
        throw new Interrupted(); // the processor was closed, so this event is left for its next start
      }
      const result = await processor.handle([recorded(event)], this.context);
      if (result?.type === "STOP" && result.error) throw result.error;
      replayed = event.position;
      if (result?.type === "STOP") runner.stop();
    };
    const prepare = () => this.adoptCheckpoint(processor.id, name);
    const options = { storeEach: true, prepare, begin, ...this.change };
    const runner = new Process(client, name, narrow(this.query, types), handle, options);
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
      for await (const { events } of follow(
        client.appender.requests,
        this.query,
        { after, signal: ending.signal },
        processor.id,
      )) {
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
      warn(`processor '${processor.id}' has ended: ${reasonOf(error)}`, (error as Error | null)?.stack);
    } finally {
      await processor.close(this.context);
    }
  }

  /** Resolves when all processors have ended: by stop(), by their own will, or by an error. */
  start = (): Promise<void> => {
    if (this.isRunning) return this.running;
    if (this.processors.length === 0) {
      return Promise.reject(new this.emmett.EmmettError("Cannot start consumer without at least a single processor"));
    }
    this.isRunning = true;
    const ended = endBySignal(() => this.end());
    this.runners = this.processors.map((processor) => this.durable.get(processor) ?? this.follower(processor));
    const running = this.processors.map((processor, place) => this.run(processor, this.runners[place] as Runner));
    this.running = Promise.all(running).then(() => {
      this.isRunning = false;
      return ended();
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
