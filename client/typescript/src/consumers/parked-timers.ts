/**
 * Skips parked timers that were canceled or set again, because they would block the later timers of their streams.
 *
 * A stream's version never decreases, so no handler would be called for such an event again. A group's status costs a
 * commit, so it is read only between a timer's change and the moment when the group has nothing left that it could park.
 */

import type { Requests } from "../connection/requests.js";
import { AnnalError, NotFound, Unavailable } from "../errors.js";
import type { StoredEvent } from "../events.js";
import { getGroup, unparkEvents } from "../groups.js";
import { wholeNumber } from "../options.js";
import { DUE } from "../timers.js";
import { warn } from "../warnings.js";

const FIRST_DUE_VERSION = 2;
const PAGE_EVENTS = 1000;
const CHECKS_MAX = 100; // in one call, so that due timers do not wait for long

export class ParkedTimers {
  private readonly group: string;
  private isSettled = false;
  private seen = 0;
  /** The streams of parked events that were current, by position. */
  private readonly kept = new Map<number, string>();

  constructor(
    private readonly requests: Requests,
    category: string,
  ) {
    this.group = `${category}-handler`;
  }

  /** Takes new events of the category. */
  note(events: readonly StoredEvent[]): void {
    const changed = new Set(events.filter(({ version }) => version > FIRST_DUE_VERSION).map(({ stream }) => stream));
    if (changed.size === 0) return;
    this.isSettled = false;
    this.seen = Math.max(this.seen, events.at(-1)?.position ?? 0);
    for (const [position, stream] of this.kept) if (changed.has(stream)) this.kept.delete(position);
  }

  /** Throws no AnnalError, because timers must fire even if the group is missing or inaccessible. */
  async skipObsolete(): Promise<void> {
    try {
      this.isSettled ||= await this.check();
    } catch (error) {
      if (!(error instanceof AnnalError)) throw error;
      this.isSettled = !(error instanceof Unavailable);
    }
  }

  /** Returns true if nothing is left to check until a timer changes. */
  private async check(): Promise<boolean> {
    const { requests, group, kept } = this;
    const status = await getGroup(requests, group, { limit: PAGE_EVENTS });
    const parked = new Set<number>();
    for (let page = status.parkedEvents; ;) {
      for (const { position } of page) parked.add(position);
      const after = page[PAGE_EVENTS - 1]?.position;
      if (after === undefined) break;
      page = (await getGroup(requests, group, { after, limit: PAGE_EVENTS })).parkedEvents;
    }
    for (const position of kept.keys()) if (!parked.has(position)) kept.delete(position);
    const unknown = [...parked].filter((position) => !kept.has(position));
    const positions: number[] = [];
    for (const position of unknown.slice(0, CHECKS_MAX)) if (await this.isObsolete(position)) positions.push(position);
    if (positions.length > 0) {
      await unparkEvents(requests, group, { positions, skip: true });
      warn(`group '${group}' skipped ${positions.length} parked timer(s) that were canceled or set again`);
    }
    return unknown.length <= CHECKS_MAX && status.waiting + status.leased === 0;
  }

  private async isObsolete(position: number): Promise<boolean> {
    const options = { consistency: Math.max(position, this.seen) };
    try {
      const found = await this.requests.query("read_event", { position: wholeNumber(position, "position") }, options);
      const [{ stream, type, version }] = (await this.requests.events({ events: [found.event] })) as [StoredEvent];
      const info = await this.requests.query("stream_info", { stream }, options);
      if (type === DUE && info.version > version) return true;
      this.kept.set(position, stream);
    } catch (error) {
      if (!(error instanceof NotFound)) throw error;
      this.kept.set(position, "");
    }
    return false;
  }
}
