/** `application.mjs SCENARIO URL` prints its spans as JSON lines. application.py has the same scenarios. */

import assert from "node:assert";
import { ConditionFailed, connect, Park, setTimer } from "@annal/client";
import * as opentelemetry from "@opentelemetry/api";
import {
  NodeTracerProvider,
  SimpleSpanProcessor,
  type SpanExporter,
  type SpanProcessor,
} from "@opentelemetry/sdk-trace-node";

const nameOf = (span?: opentelemetry.SpanContext) => (span ? `${span.traceId}-${span.spanId}` : null);

/** Fails after printing, which no call may notice. */
const printer: SpanExporter = {
  export(spans) {
    for (const span of spans) {
      const line = {
        name: span.name,
        id: nameOf(span.spanContext()),
        parent: nameOf(span.parentSpanContext),
        links: span.links.map((link) => nameOf(link.context)),
        kind: opentelemetry.SpanKind[span.kind],
        failed: span.status.code === opentelemetry.SpanStatusCode.ERROR,
        attributes: span.attributes,
        rest: [span.status, span.events],
      };
      console.log(JSON.stringify(line));
    }
    throw new Error("the collector is down");
  },
  async shutdown() {},
};
const broken: SpanProcessor = {
  onStart: (span) => assert(span.name !== "append Broken"),
  onEnd: (span) => assert(span.instrumentationScope.name !== "annal"),
  async forceFlush() {},
  async shutdown() {},
};

new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(printer), broken] }).register();
const tracer = opentelemetry.trace.getTracer("application");
const store = connect({ url: process.argv[3], tracing: opentelemetry });

const scenarios: Record<string, () => Promise<void>> = {
  request: () =>
    tracer.startActiveSpan("request", async (span) => {
      await store.append({ stream: "Order-secret", type: "Placed", data: { card: "secret" }, tags: "buyer:secret" });
      span.end();
    }),

  async calls() {
    const type = "T";
    for (const _ of [1, 2]) await store.append({ stream: "Retry-1", type, id: "00000000-0000-0000-0000-000000000007" });
    for (const metadata of [Uint8Array.of(255), [1], { traceparent: "own" }, Buffer.from('{ "n": 1.0 } ')])
      await store.append({ stream: "Metadata-1", type, metadata });
    await store.append({ stream: "Large-1", type, data: new Uint8Array(4096) });
    await store.append({ stream: "Broken-1", type });
    await store.append({ type, tags: "secret-name" });
    await store.append(setTimer("Reminder-1", new Date("2020-01-01")));
    await store.update("Cart-secret", { initial: 0, fold: (state) => state }, () => ({ stream: "Cart-secret", type }));
    await store.decide({ tags: "seat:secret" }, () => ({ stream: "Seat-1", type, tags: "seat:secret" }));
    await assert.rejects(store.unique("seat:secret", { stream: "Taken-1", type }), ConditionFailed);
    await store.read("Retry-1").next();
  },

  /** Another writer wins the first attempt of an update. A batched replay then returns more events than before. */
  async conflicts() {
    const rival = connect({ url: process.argv[3] });
    await store.update("Race-1", { initial: 0, fold: (count) => count + 1 }, async (count) => {
      if (count === 0) await rival.append({ stream: "Race-1", type: "Ran" });
      return { stream: "Race-1", type: "Ran" };
    });
    await rival.close();
    for (const length of [1, 2]) {
      const worker = connect({ url: process.argv[3], tracing: opentelemetry });
      const echo = () => Array.from({ length }, () => ({ stream: "Echo-1", type: "Echoed" }));
      worker.process("echo", { types: "Ran" }, echo, { batch: 10 });
      const running = worker.run();
      await worker.checkpointWait("echo", 2);
      worker.stop();
      await running;
      await worker.checkpointDelete("echo");
      await worker.close();
    }
  },

  /** Runs until the input ends. */
  async consume() {
    store.group("ship", { categories: "Order" }, (event) => {
      if (event.type === "Bad") throw new Park("secret");
      return { stream: "Parcel-1", type: "Shipped" };
    });
    const bill = () => store.count().then(() => ({ stream: "Bill-1", type: "Billed" }));
    store.process("bill", { types: "Placed" }, bill, { batch: 10 });
    store.onTimer("Reminder", async ({ stream, version }) => {
      if (stream === "Reminder-again" && version === 2) await store.append(setTimer(stream, new Date("2020-01-02")));
      return { stream: "Mail-1", type: "Sent" };
    });
    let bookmark = "";
    store.readModel(
      "orders",
      { types: "Placed" },
      {
        transaction: (work) => work(null),
        load: () => bookmark,
        save(_transaction, _old, next) {
          bookmark = next;
          return true;
        },
        apply: () => tracer.startSpan("insert").end(),
        forget() {},
        reset() {},
      },
    );
    process.stdin.resume().on("end", () => store.stop());
    await store.run();
  },
};

await scenarios[process.argv[2]]();
await store.close();
