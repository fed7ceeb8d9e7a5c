/**
 * A school: an e-mail is used once, no course has more students than places, each of them is sent one bill. Wants a
 * store in ANNAL_URL.
 */

import { randomUUID } from "node:crypto";
import { ConditionFailed, connect } from "@annal/client";

type Events = {
  CourseOpened: { capacity: number };
  StudentRegistered: { email: string };
  Enrolled: { student: string };
  BillSent: { to: string; amount: number };
};

const store = connect<Events>({
  strictTypes: ["CourseOpened", "StudentRegistered", "Enrolled", "BillSent"],
  upcast: { CourseOpened: (data) => ("capacity" in data ? data : { capacity: data.places }) }, // once it was "places"
});

// An e-mail is used once.
const register = (email: string) =>
  store.unique(`email:${email}`, { stream: `Student-${randomUUID()}`, type: "StudentRegistered", data: { email } });

// No more than the course has places.
const enrol = (course: string, student: string) =>
  store.decide(
    { categories: ["Course", "Enrolment"], types: ["CourseOpened", "Enrolled"], tags: `course:${course}` },
    (events) => {
      const capacity = events.find((e) => e.type === "CourseOpened")?.data.capacity ?? 0;
      const taken = events.filter((e) => e.type === "Enrolled").length;
      if (taken >= capacity) return;
      return { stream: `Enrolment-${randomUUID()}`, type: "Enrolled", data: { student }, tags: [`course:${course}`] };
    },
  );

// Each enrolment, exactly one bill.
store.process("bills", { categories: "Enrolment", types: "Enrolled" }, (e) => ({
  stream: e.stream.replace("Enrolment", "Bill"),
  type: "BillSent",
  data: { to: e.data.student, amount: 20 },
  tags: e.tags,
}));

async function main() {
  const course = randomUUID();
  const email = `${randomUUID()}@example.org`;
  await store.append({
    stream: `Course-${course}`,
    type: "CourseOpened",
    data: { capacity: 1 },
    tags: `course:${course}`,
  });
  await register(email);
  await register(email).catch((error) => {
    if (!(error instanceof ConditionFailed)) throw error;
    console.log("registered before:", error.events[0]?.data.email === email);
  });
  console.log("enrolled:", (await enrol(course, email)) !== null);
  console.log("one more:", (await enrol(course, "someone else")) !== null);

  const running = store.run();
  for await (const batch of store.follow({ categories: "Bill", types: "BillSent", tags: `course:${course}` })) {
    for (const bill of batch.events) console.log("to pay:", bill.data.amount);
    if (batch.events.length > 0) break;
  }
  store.stop();
  await running;
}

main();
