/**
 * The consumer that fires a category's timers. It keeps no timer in memory, only this invariant:
 *
 *     Every timer with position <= seen and due second <= swept has fired or was replaced.
 *
 * Following the category advances `seen`, and fires the timers that are overdue when they arrive or are undeleted. A
 * sweep in every second advances `swept`, and looks up the tags of the seconds that have passed.
 *
 * `swept` is not stored. Instead, `seen` becomes the checkpoint only once `swept` has reached the timestamp of the newest
 * followed event, so a successor can sweep from the timestamp of the category's last event up to the checkpoint.
 */

import type { Client } from "../client.js";
import { clearTimeout, setTimeout } from "../clock.js";
import type { CheckpointConflict } from "../errors.js";
import type { Batch, StoredEvent } from "../events.js";
import { BEFORE_ALL, CANCELED, checkCategory, DUE, dueOf, SECOND_MAX, SET, TAG, Timers, textOf } from "../timers.js";
import { Consumer } from "./consumer.js";
import { ParkedTimers } from "./parked-timers.js";
import { describeEvent } from "./runner.js";

const QUERY_SECONDS = 64; // the nodes' limit of items per query
const LONG_GAP_SECONDS = 3600; // beyond this, reading all timers can be cheaper than looking up each second

const toMs = (ns: number | bigint) => Number(BigInt(ns) / 1_000_000n);
const createdSecond = (event: StoredEvent) => Number(event.createdNs / 1_000_000_000n);

export class TimerScheduler extends Consumer {
  protected readonly life = true;
  private seen = 0;
  private swept = 0;
  /** The timestamp of the newest followed event, in seconds. */
  private newest = 0;
  /** Undefined once the next sweep is due. */
  private alarm: NodeJS.Timeout | undefined;
  private parked: ParkedTimers | undefined;
  private hasWarnedOfTypes = false;

  constructor(
    client: Client,
    private readonly category: string,
  ) {
    super(client, `${checkCategory(category)}-scheduler`, { categories: category }, {});
  }

  private get timers(): Timers {
    return new Timers(this.client.appender, this.store, (step) => this.attempt(step), this.name);
  }

  /** Repeats a request while the cluster is unavailable. Throws Interrupted after stop() or a lost claim. */
  private attempt<Result>(step: () => Promise<Result>): Promise<Result> {
    return this.persist(() => super.checkIn().then(step));
  }

  protected override async runUntilInterrupted(): Promise<void> {
    try {
      await super.runUntilInterrupted();
    } finally {
      clearTimeout(this.alarm);
    }
  }

  protected async open(): Promise<number> {
    const { maxAgeS, maxCount } = await this.attempt(() => this.client.retentionGet({ category: this.category }));
    if (maxAgeS) {
      const problem = `the category's retention policy deletes timers that wait for more than ${maxAgeS} s`;
      this.warn(`found that ${problem}; remove it`);
    }
    if (maxCount) {
      this.warn(
        "found that with the category's count limit, replaying a consumer that sets timers revives canceled and fired " +
          `ones; run \`annal retention remove ${this.category} --category\`, and see the timers guide`,
      );
    }
    this.parked = new ParkedTimers(this.requests, this.category);
    this.seen = this.done;
    const last = await this.timers.last(this.query, this.seen);
    this.newest = last ? createdSecond(last) : 0;
    this.swept = last ? this.newest : SECOND_MAX;
    await this.sweep();
    return this.done;
  }

  protected async take({ events, life, position }: Batch): Promise<void> {
    if (life?.what === "undeleted") {
      const last = await this.timers.last({ categories: this.category, streams: life.stream }, position);
      events = last ? [last] : [];
    }
    for (const event of events) this.inspect(event);
    this.parked?.note(events);
    await this.timers.fire(events, BEFORE_ALL, this.swept);
    this.seen = Math.max(this.seen, position);
    const newest = events.at(-1);
    if (newest) this.newest = Math.max(this.newest, createdSecond(newest));
  }

  private inspect(event: StoredEvent): void {
    if (event.type === SET) {
      if (dueOf(event) !== undefined || event.erased) return;
      const fix = `set it again with exactly one tag like ${TAG}2027-03-01T09:00:00Z`;
      this.warn(`found that ${describeEvent(event)} has no valid due time, and will never fire; ${fix}`);
    } else if (event.type !== CANCELED && event.type !== DUE && !this.hasWarnedOfTypes) {
      this.hasWarnedOfTypes = true;
      const fix = "give timers a category of their own";
      this.warn(`found that ${describeEvent(event)} is not a timer event, and cancels its stream's timer; ${fix}`);
    }
  }

  protected override async checkIn(): Promise<void> {
    if (this.alarm === undefined) await this.sweep();
    await super.checkIn();
  }

  protected resolve({ position }: CheckpointConflict, wanted: number): boolean {
    if (position < this.stored || position > wanted) this.moved(position);
    this.stored = position;
    return position < wanted; // otherwise an earlier attempt has succeeded
  }

  /** Returns the cluster's time in milliseconds, according to the leader. */
  private async readClock(): Promise<number> {
    const { store } = this;
    const pong = await this.requests.send("ping", {}, {}, { toLeader: true, store });
    if (pong.cluster_time !== undefined) return toMs(pong.cluster_time);
    if (pong.role === "leader" && !(pong.other_members ?? true)) return toMs(pong.time);
    // No other voter has confirmed the time. An append that stores nothing still gets a timestamp.
    const condition = { failIf: { streams: this.name, types: "annal.Never" } };
    const { createdNs } = await this.client.appender.append([], { condition }, { store });
    return Math.min(toMs(pong.time), toMs(createdNs));
  }

  private async sweep(): Promise<void> {
    const ms = await this.attempt(() => this.readClock());
    const ring = () => {
      this.alarm = undefined;
      this.wake();
    };
    this.alarm = setTimeout(ring, 1001 - (ms % 1000)); // a timeout can end a millisecond early
    const [now, categories] = [Math.floor(ms / 1000), this.category];
    this.swept = Math.min(this.swept, now);
    const [every, gap] = [{ categories, types: SET }, now - this.swept];
    if (gap > LONG_GAP_SECONDS && gap > (await this.attempt(() => this.client.count(every)))) {
      await this.timers.fireMatching(every, this.seen, this.swept, now);
      this.swept = now;
    }
    while (this.swept < now) {
      const length = Math.min(now - this.swept, QUERY_SECONDS);
      const items = Array.from({ length }, (_, index) => ({ categories, tags: TAG + textOf(this.swept + 1 + index) }));
      await this.timers.fireMatching(items, this.seen, this.swept, this.swept + length);
      this.swept += length;
    }
    if (this.newest <= this.swept) {
      this.done = this.seen;
      await this.storeProgress();
    }
    await this.parked?.skipObsolete();
  }
}
