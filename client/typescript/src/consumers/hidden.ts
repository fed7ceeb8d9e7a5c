/**
 * Tracks the events that a process may have passed while their streams were deleted.
 *
 * A subscription leaves out the events of a stream that is already deleted, which happens only while it catches up. So
 * for each catch-up that meets a deletion, the checkpoint keeps a range: from the start of the catch-up to its last
 * deletion. When a deletion in such a range is undone, the stream's events after the start of the range are owed.
 */

import type { Client } from "../client.js";
import { AccessDenied } from "../errors.js";

const RANGES_MAX = 16;

interface Range {
  after: number;
  to: number;
}

export interface Owed extends Range {
  undeletedAt: number;
}

/** Returns the position of the deletion that was undone, or undefined if a node of release 1.3 does not show it. */
async function findDeletion(client: Client, stream: string, undeletedAt: number): Promise<number | undefined> {
  try {
    for await (const record of client.read(`$stream-${stream}`, { backward: true, consistency: undeletedAt }))
      if (record.storedType === "$deleted" && record.position < undeletedAt) return record.position;
  } catch (error) {
    if (!(error instanceof AccessDenied)) throw error;
  }
  return undefined;
}

export class Hidden {
  /** By undeleted stream, until its events are handled. That takes another undelete if it was deleted again. */
  readonly owed = new Map<string, Owed>();
  /** The ranges that the checkpoint has. The range of an unfinished catch-up ends with 0. */
  stored: readonly number[] = [];
  private ranges: Range[] = [];
  /** Of the current or the next catch-up. Its end is 0 until it has met a deletion. */
  private current: Range = { after: 0, to: 0 };

  resume(done: number, stored: readonly number[]): void {
    for (const [stream, { after }] of this.owed) if (after >= done) this.owed.delete(stream);
    this.stored = stored;
    this.ranges = stored.flatMap((after, at) =>
      at % 2 === 0 && after < done ? { after, to: stored[at + 1] ?? 0 } : [],
    );
    const last = this.ranges.at(-1);
    this.current = { after: done, to: 0 };
    if (!last || (last.to > 0 && last.to <= done)) return;
    this.ranges.pop();
    this.current = { after: last.after, to: done };
  }

  /** Returns what the checkpoint must have before it passes the batch. */
  noteBatch(position: number, isLive: boolean, isDeletion: boolean): number[] {
    if (isLive) {
      if (this.current.to > 0) this.ranges.push(this.current);
      const [first, second] = this.ranges;
      if (first && second && this.ranges.length >= RANGES_MAX) this.ranges.splice(0, 2, { ...first, to: second.to });
      this.current = { after: position, to: 0 };
    } else if (isDeletion) {
      this.current.to = position;
    }
    return [...this.ranges.flatMap(({ after, to }) => [after, to]), ...(isLive ? [] : [this.current.after, 0])];
  }

  /** Returns the stream's events that are owed, of those up to `to`. */
  async noteUndelete(client: Client, stream: string, undeletedAt: number, to: number): Promise<Owed | undefined> {
    const owed = this.owed.get(stream);
    const ranges = [...this.ranges, this.current].filter((range) => range.to > 0);
    if (owed?.undeletedAt === undeletedAt || ranges.length === 0) return owed;
    const deletedAt = await findDeletion(client, stream, undeletedAt);
    const range = ranges.find((one) => deletedAt === undefined || (one.after < deletedAt && deletedAt <= one.to));
    if (range) this.owed.set(stream, { after: Math.min(range.after, owed?.after ?? range.after), to, undeletedAt });
    return this.owed.get(stream);
  }
}
