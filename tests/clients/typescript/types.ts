/** Compiled, and run with nothing to do: what the types allow, and what they do not. */

import { randomUUID } from "node:crypto";
import {
  cancelTimer,
  connect,
  type ErasedField,
  type Erasure,
  type ErasureStatus,
  Park,
  type Schema,
  type StoredEvent,
  setTimer,
  WrongExpectedVersion,
} from "@annal/client";
import { fireDueTimers } from "@annal/client/testing";

type Events = { CourseOpened: { capacity: number }; Enrolled: { student: string }; Closed: null };

export async function typed() {
  const store = connect<Events>({ upcast: { CourseOpened: (data) => ({ capacity: data.places }) } });

  await store.append({ stream: "Course-1", type: "CourseOpened", data: { capacity: 1 } }, { expect: "no_stream" });
  await store.append([{ type: "Closed" }, { type: "Enrolled", data: { student: "a" }, tags: ["course:1"] }]);
  // @ts-expect-error data of another type
  await store.append({ type: "CourseOpened", data: { student: "a" } });
  // @ts-expect-error data is missing
  await store.append({ type: "CourseOpened" });
  // @ts-expect-error no such type
  await store.append({ type: "Opened" });
  // @ts-expect-error no such option
  await store.append({ type: "Closed" }, { expected: 1 });
  // @ts-expect-error no such type in a query
  await store.count({ types: "Opened" });

  for await (const event of store.read("Course-1")) {
    if (event.type === "CourseOpened") event.data.capacity.toFixed();
    // @ts-expect-error not known to be of that type
    event.data.capacity;
  }
  for await (const { events, position } of store.follow({ types: ["Enrolled"] }, { after: 3 })) {
    const students: string[] = events.map((event) => event.data.student);
    console.log(students, position);
  }
  await store.update("Course-1", { initial: 0, fold: (sum, event) => sum + event.version }, (sum) => {
    if (sum.toFixed() === "1") return { type: "Closed" };
  });
  store.process("closing", { types: "Enrolled" }, async (event) => {
    if (event.data.student) return { type: "Closed", tags: event.tags };
  });
  const handle = (event: StoredEvent<Events, "Enrolled">) => event.data.student;
  await store.decide({ types: "Enrolled" }, (events) => void events.map(handle));
}

type Cart = { type: "Added"; data: { price: number } } | { type: "Emptied" };

export async function union() {
  const store = connect<Cart>();
  await store.append([{ type: "Added", data: { price: 1 } }, { type: "Emptied" }]);
  // @ts-expect-error data of another type
  await store.append({ type: "Added", data: { price: "1" } });
  // @ts-expect-error no such type
  await store.append({ type: "Removed" });
  const price = (event: StoredEvent<Cart>) => (event.type === "Added" ? event.data.price : 0);
  for await (const event of store.read("Cart-1")) price({ ...event });
  store.process("p", { types: "Added" }, () => {}, {
    onError: (_, event) => (event.data.price > 0 ? "retry" : "skip"),
  });
}

export async function inferred(length: Schema<string, number>) {
  const day = { encode: (date: Date) => date.toISOString(), decode: (text: string) => new Date(text) };
  const store = connect({ types: { Due: day, Measured: length } });
  await store.append([
    { type: "Due", data: new Date() },
    { type: "Measured", data: "text" },
  ]);
  // @ts-expect-error the schema accepts a string
  await store.append({ type: "Measured", data: 4 });
  for await (const event of store.read()) event.type === "Due" ? event.data.getTime() : event.data.toFixed();
  connect<{ type: "Due"; data: Date }>({ types: { Due: day } });
  connect<Cart>({ types: {} });
  // @ts-expect-error the codec returns another type
  connect<Cart>({ types: { Added: day } });
}

export async function grouped() {
  const store = connect<Events>();
  store.group("plain", { types: "Enrolled" }, (event) => void event.data.student.repeat(event.attempt));
  store.group("output", {}, async (event) => {
    if (event.type === "CourseOpened" && event.data.capacity < 0) throw new Park("negative capacity");
    return [{ stream: event.stream, type: "Closed" }];
  });
  store.group("checked", {}, () => ({ events: { type: "Closed" }, expect: "no_stream" }), { key: { tag: "course:" } });
  // @ts-expect-error data of another type
  store.group("wrong", {}, () => ({ events: { type: "Enrolled", data: { capacity: 1 } } }));
  // @ts-expect-error no such type
  await store.groupPut("wrong", { query: { types: "Opened" } });
  const lease = await store.groupFetch("plain");
  const positions = lease.events.map((event) => (event.type === "Enrolled" ? event.data.student.length : 0));
  await store.groupAck(lease, { positions });
  await store.append({ type: "Closed" }, { ack: { group: lease.group, lease: lease.name, positions } });
}

export async function untyped() {
  const store = connect();

  // biome-ignore format: one decision, one look
  const enrol = (course: string, student: string) => // no more than the course has places
    store.decide({ types: ["CourseOpened", "Enrolled"], tags: [`course:${course}`] }, (events) => {
      const capacity = events.find((e) => e.type === "CourseOpened")?.data.capacity ?? 0;
      const taken = events.filter((e) => e.type === "Enrolled").length;
      if (taken < capacity) return { stream: `Enrolment-${randomUUID()}`, type: "Enrolled", data: { student }, tags: [`course:${course}`] };
    });

  try {
    await enrol("1", "a");
  } catch (error) {
    if (error instanceof WrongExpectedVersion)
      console.log(error.violations[0]?.actual.toFixed(), error.events[0]?.data.any);
  }
}

export async function timers() {
  const store = connect<Events>();
  const timer = setTimer("Closing-1", new Date());
  await store.append([{ type: "Enrolled", data: { student: "a" } }, timer]);
  await store.append([...["Closing-1"].map(cancelTimer), cancelTimer("Closing-2", { id: timer.id })]);
  await store.decide({ types: "Closed" }, () => cancelTimer("Closing-1"));
  store.onTimer("Closing", (due) => [{ type: "Closed" }, setTimer(due.stream, new Date(due.data.due))]);
  await fireDueTimers(store, "Closing", new Date());
  // @ts-expect-error no such type beside a timer
  store.onTimer("Closing", () => [{ type: "Opened" }, timer]);
  // @ts-expect-error not an option of timers
  store.onTimer("Closing", () => {}, { delayMs: 1 });
}

/** A test can build an erasure without `masked`, and a status can list a mask. */
export function erasures(status: ErasureStatus, erasure: Omit<Erasure, "masked">) {
  const stub: Erasure = erasure;
  const fields: ErasedField[] = [status].flatMap((each) => each.fields);
  return [stub, fields, status.fields.includes("mask")];
}
