/**
 * Tracks the events that a process may have passed while their streams were deleted.
 *
 * A subscription leaves out the events of a stream that is already deleted, so that happens only while it catches up. A
 * run knows the affected streams. For later runs, it stores only a range of positions with the checkpoint: [after, to],
 * where `to` is 0 until it has met a deletion.
 */

import type { StoredEvent } from "../events.js";

export class Hidden {
  /** By deleted stream: the position after which events may have been left out. */
  readonly streams = new Map<string, number>();
  /** The range that the checkpoint has. */
  stored: readonly number[] = [];
  to = 0;
  private after = 0;
  /** No event up to this position was left out of the current subscription. */
  private liveAt = 0;
  /** The range of earlier runs, whose streams are unknown. */
  private inherited = { after: 0, to: 0 };

  resume(done: number, stored: readonly number[]): void {
    for (const [stream, after] of this.streams) if (after >= done) this.streams.delete(stream);
    const [after = done, to = 0] = stored;
    this.stored = stored;
    this.after = this.liveAt = Math.min(after, done);
    this.to = to;
    this.inherited = { after: this.after, to };
  }

  noteDeletion(stream: string, position: number, isLive: boolean): void {
    if (this.streams.has(stream)) return;
    if (!isLive || this.inherited.to > 0) this.streams.set(stream, isLive ? position : this.liveAt);
  }

  noteLive(position: number): void {
    this.liveAt = position;
    if (this.to === 0) this.after = position;
  }

  range(isLive: boolean): number[] {
    return isLive && this.to === 0 ? [] : [this.after, this.to];
  }

  mayLack(stream: string): boolean {
    return this.streams.has(stream) || this.inherited.to > 0;
  }

  /** Returns those of an undeleted stream's events that may have been left out. */
  missed(stream: string, events: readonly StoredEvent[]): StoredEvent[] {
    const known = this.streams.get(stream);
    // The stream was deleted after the range, while an earlier run was live.
    if (known === undefined && (events.at(-1)?.position ?? 0) > this.inherited.to) return [];
    return events.filter(({ position }) => position > (known ?? this.inherited.after));
  }
}
