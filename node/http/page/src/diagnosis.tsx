/** Says why a consumer group or a single consumer is stuck, and what to do about it. */
import { h } from "preact";
import { type Claim, type Consumer, type Group, importOf } from "./progress";
import { address } from "./route";
import { count, counted, duration, Plain, Time } from "./text";

/** A larger lag needs an explanation. */
export const LATE_SECONDS = 60;
/** A working group has no fetch and no lease for a moment between two batches. */
const SILENT_MS = 5000;

type Text = (string | JSX.Element)[];

export interface Finding {
  title: string;
  text: Text;
  needsAction: boolean;
}

function stuck(title: string, ...text: Text): Finding {
  return { title, text, needsAction: true };
}

function fine(title: string, ...text: Text): Finding {
  return { title, text, needsAction: false };
}

/** Marks text that a client has chosen, so that it cannot pass for part of the sentence. */
function quote(text: string): JSX.Element {
  return (
    <code>
      <Plain text={text} />
    </code>
  );
}

function eventAt(position: number): JSX.Element {
  return <a href={address("event", { position })}>event {position}</a>;
}

function are(value: number): string {
  return `${counted(value, "event")} ${value === 1 ? "is" : "are"}`;
}

// ---- groups ----

function isSilent(group: Group): boolean {
  return group.leased === 0 && group.details.silent_ms >= SILENT_MS;
}

function parked(group: Group): Finding | undefined {
  if (group.parked === 0) return undefined;
  const { blocked } = group.details;
  const them = group.parked === 1 ? "it" : "them";
  const fix = `Fix the handler and retry ${them}, or skip ${them}.`;
  if (group.halted)
    return stuck(
      "Halted",
      `${are(group.parked)} parked, the limit set by annal group put --max-parked, so nothing is delivered. ${fix}`,
    );
  const behind = blocked > 0 ? `, blocking at least ${counted(blocked, "later event")}` : "";
  return stuck("Parked", `${are(group.parked)} parked${behind}. ${fix}`);
}

function stopped({ details }: Group): Finding | undefined {
  if (details.stopped === undefined) return undefined;
  return stuck("Stopped", "A worker stopped with ", quote(details.stopped), ". Fix the cause and start it again.");
}

function withoutWorker(group: Group): Finding | undefined {
  const { oldest, silent_ms } = group.details;
  if (group.halted || oldest === undefined || !isSilent(group)) return undefined;
  return stuck(
    "No worker",
    `Events are waiting, but no worker has fetched for at least ${duration(silent_ms / 1000)}. `,
    "Start a worker, or check the logs of those that should be running.",
  );
}

function retrying(group: Group): Finding | undefined {
  const { failing, retrying } = group.details;
  if (failing === undefined) return undefined;
  const unlimited = group.group.startsWith("kurrent/")
    ? "The persistent subscription's maxRetryCount decides when the event is parked."
    : "The event will never be parked, because the group has --max-attempts 0.";
  const end =
    group.max_attempts === 0 ? unlimited : `The event will be parked after ${counted(group.max_attempts, "attempt")}.`;
  return stuck(
    "Retrying",
    `${counted(failing.attempts, "attempt")} to handle `,
    eventAt(failing.position),
    " failed",
    ...(failing.reason ? [": ", quote(failing.reason)] : []),
    retrying > 1 ? `. In all, ${count(retrying)} events are being retried` : "",
    `. Check the workers' logs and fix the cause. ${end}`,
  );
}

function held({ details: { oldest } }: Group): Finding | undefined {
  if (oldest?.leased_ms === undefined || oldest.leased_ms < LATE_SECONDS * 1000) return undefined;
  return stuck(
    "Slow worker",
    ...(oldest.member ? ["Worker ", quote(oldest.member)] : ["An unnamed worker"]),
    " has held ",
    eventAt(oldest.position),
    ` for ${duration(oldest.leased_ms / 1000)}. If the worker hangs, stop it. `,
    "The event is delivered again when the lease expires.",
  );
}

function full({ details }: Group): Finding | undefined {
  if (!details.full || details.fetching.length === 0) return undefined;
  return stuck(
    "Full",
    "Workers are idle, but the group has no room for later events until earlier ones are done. ",
    "Resolve the parked, failing or slow events.",
  );
}

function behind(group: Group): Finding | undefined {
  if (group.lag_ms < LATE_SECONDS * 1000 || (group.leased === 0 && group.details.fetching.length === 0))
    return undefined;
  const fix =
    group.details.fetching.length > 0
      ? "Some workers are idle because the busy keys are taken, so speed up the handler."
      : "All workers are busy, so add workers or speed up the handler.";
  const age = group.delay_ms ? "overdue" : "old";
  return stuck("Behind", `The oldest unfinished event is ${duration(group.lag_ms / 1000)} ${age}. ${fix}`);
}

function healthy(group: Group): Finding {
  if (group.leased > 0) return fine("Working", `${are(group.leased)} with workers.`);
  if (group.waiting > 0) return fine("Waiting", "Events are ready for the next fetch.");
  if (group.details.scanning) return fine("Scanning", "The leader is reading the log for matching events.");
  const next = group.next_due ? ["The next event is due at ", <Time created={group.next_due} />, ". "] : [];
  return fine("Up to date", ...next, isSilent(group) ? "No worker is fetching." : "");
}

/** Returns at least one finding, the most urgent first. */
export function diagnoseGroup(group: Group): Finding[] {
  const causes = [stopped(group) ?? withoutWorker(group), retrying(group), held(group)];
  const lag = group.halted || causes.some(Boolean) ? undefined : behind(group);
  const all = group.halted ? [parked(group), ...causes] : [...causes, parked(group), full(group), lag];
  const found = all.flatMap((finding) => finding ?? []);
  return found.length > 0 ? found : [healthy(group)];
}

// ---- single consumers ----

function failed({ position, reason }: NonNullable<Claim["failure"]>, isRunning: boolean): Finding {
  const what = ["It failed", ...(position === undefined ? [] : [" on ", eventAt(position)]), " with ", quote(reason)];
  const fix = `Fix the cause${isRunning ? "" : " and start it again"}`;
  const skip = position === undefined ? "" : ", or skip the event";
  return stuck(isRunning ? "Retrying" : "Stopped", ...what, `. ${fix}${skip}.`);
}

function running(consumer: Consumer): Finding {
  const { behind, lagSeconds, unchangedSeconds } = consumer;
  if (behind === 0) return fine("Up to date");
  if (lagSeconds === null) return fine("Running", `Its checkpoint was stored ${duration(unchangedSeconds)} ago.`);
  if (lagSeconds < LATE_SECONDS) return fine("Working");
  if (unchangedSeconds >= LATE_SECONDS)
    return stuck(
      "Stalled",
      `An instance is running, but the checkpoint has not moved for ${duration(unchangedSeconds)}. `,
      "Check that instance's log for a slow, hanging or failing handler.",
    );
  return stuck("Behind", "An instance is running. If the lag does not shrink, speed up the handler or use a group.");
}

export function diagnoseConsumer(consumer: Consumer): Finding {
  const { claim, behind, lagSeconds, unchangedSeconds } = consumer;
  if (importOf(consumer) === "timers")
    return fine("Import", "An import holds this category's timers. If it has stopped early, run annal import again.");
  if (importOf(consumer) === "rows") return fine("Import", "Its position counts rows of PostgreSQL, so it has no lag.");
  if (typeof claim === "string") {
    const unknown = ["It is unknown whether an instance is running: ", <Plain text={claim} />, "."];
    if (behind === 0) return fine("Up to date");
    if ((lagSeconds ?? unchangedSeconds) < LATE_SECONDS) return fine("Events pending", ...unknown);
    const stored = `Its checkpoint was stored ${duration(unchangedSeconds)} ago. `;
    return stuck("Behind", stored, ...unknown, " Check the consumer's process and its log.");
  }
  if (claim.failure) return failed(claim.failure, claim.holder !== undefined);
  if (claim.holder === undefined)
    return behind === 0
      ? fine("Up to date", "No instance holds its claim.")
      : stuck("No worker", "No instance holds its claim. Start the consumer, or delete it if it is no longer needed.");
  if (!claim.renewed) return fine("Unconfirmed", "Its instance has not contacted the current leader yet.");
  return running(consumer);
}

export function Status({ findings }: { findings: Finding[] }): JSX.Element {
  return (
    <div class="status">
      {findings.map(({ title, text, needsAction }) => (
        <p>
          <strong class={needsAction ? "bad" : "good"}>{title}.</strong> {text}
        </p>
      ))}
    </div>
  );
}

/** `seconds` is null if the lag is unknown. */
export function Lag({ seconds }: { seconds: number | null }): JSX.Element {
  if (seconds === null) return <span title="Your token may not read all events">unknown</span>;
  return <span class={seconds >= LATE_SECONDS ? "late" : ""}>{seconds > 0 ? duration(seconds) : "–"}</span>;
}
