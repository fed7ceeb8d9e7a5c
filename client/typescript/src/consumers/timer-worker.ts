/**
 * The group worker of onTimer(). It handles a TimerDue only while that is the last event of its stream.
 *
 * A read before the handler avoids needless side effects. The guarantee comes from the output's expected version. With
 * `batch`, one read covers that many events.
 */

import { expectOf } from "../append.js";
import type { StoredEvent } from "../events.js";
import type { Delivered } from "../groups.js";
import { changedStreams, exists } from "../timers.js";
import { type GroupOptions, GroupWorker } from "./group-worker.js";
import type { Finished } from "./outputs.js";

/** The options of onTimer(), which have the same meaning as in group(). */
export type TimerOptions = Omit<GroupOptions, "key" | "start" | "create" | "delayMs" | "widen">;
export const TIMER_OPTIONS = ["concurrency", "batch", "member", "leaseMs", "maxAttempts", "retryMs", "maxParked"];
const READ_STREAMS_MAX = 500;

export class TimerWorker extends GroupWorker {
  protected override readonly checksTypes = false;
  protected override readonly needs = "timers"; // a leader of release 1.3 would fire no timer

  protected override async findCurrent(fetched: readonly Delivered[]): Promise<Map<number, boolean>> {
    const events = fetched.slice(0, Math.min(this.batch, READ_STREAMS_MAX));
    const streams = [...new Set(events.map(({ stream }) => stream))];
    const after = Math.min(...events.map(({ position }) => position)) - 1;
    const read = () => Array.fromAsync(this.client.read({ streams }, { after, consistency: "linearizable" }));
    const last = new Map<string, StoredEvent>((await this.persist(read)).map((event) => [event.stream, event]));
    const isCurrent = ({ stream, position }: Delivered) => {
      const event = last.get(stream);
      return event?.position === position && (!event.erased || Buffer.from(event.dataBytes).includes('"due"'));
    };
    return new Map(events.map((event) => [event.position, isCurrent(event)]));
  }

  protected override guard(output: Finished<Delivered>): Finished<Delivered> {
    if (output.writes.length === 0) return output;
    const { stream, version } = output.cause;
    const others = output.checks.filter((check) => check.stream !== stream);
    const unchanged = expectOf(output.writes, new Map([[stream, version]]));
    return { ...output, checks: [...others, ...unchanged, exists(stream)] };
  }

  protected override isObsolete(output: Finished, error: unknown): boolean {
    return changedStreams(error).has(output.cause.stream) || super.isObsolete(output, error);
  }
}
