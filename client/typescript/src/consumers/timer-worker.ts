/**
 * The group worker of onTimer(). It handles a TimerDue only while that is the last event of its stream.
 *
 * A read before the handler avoids needless side effects. The guarantee comes from the output's expected version. A
 * linearizable read costs a commit, so with `batch`, only the first event of a fetch gets one, and the others build on it.
 */

import { expectOf } from "../append.js";
import { unlessMissing } from "../connection/requests.js";
import type { Delivered } from "../groups.js";
import { changedStreams, exists } from "../timers.js";
import { type GroupOptions, GroupWorker } from "./group-worker.js";
import type { Finished } from "./outputs.js";

/** The options of onTimer(), which have the same meaning as in group(). */
export type TimerOptions = Omit<GroupOptions, "key" | "start" | "create" | "delayMs" | "widen">;
export const TIMER_OPTIONS = ["concurrency", "batch", "member", "leaseMs", "maxAttempts", "retryMs", "maxParked"];

export class TimerWorker extends GroupWorker {
  protected override readonly checksTypes = false;

  protected override async isCurrent(event: Delivered, isFirst: boolean): Promise<boolean> {
    const { stream, version } = event;
    if (event.erased && !Buffer.from(event.dataBytes).includes('"due"')) return false;
    const read = (consistency: number | "linearizable") =>
      unlessMissing(this.persist(() => this.requests.query("stream_info", { stream }, { consistency })));
    let info = this.batch > 1 && !isFirst ? await read(Math.max(this.client.position, event.position)) : null;
    if (info?.state !== "live") info = await read("linearizable"); // that node may have missed an undelete
    return info?.state === "live" && info.version === version;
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
