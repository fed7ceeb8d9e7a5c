/**
 * A consumer's claim: the lease that keeps one instance active.
 *
 * While the claim is held, a timer renews it, however long the handler takes. The timer only records the outcome and
 * calls `changed`; the consumer acts on it between events.
 */

import { hostname } from "node:os";
import { clearTimeout, setTimeout } from "../clock.js";
import type { Answer, Requests } from "../connection/requests.js";
import { ClaimHeld, InvalidArgument } from "../errors.js";
import { REASON_BYTES_MAX, shorten } from "../groups.js";
import { newId } from "../ids.js";
import { type Query, queryFromWire, queryToWire } from "../query.js";

const RELEASE_MS = 1000;

export interface ReportedFailure {
  reason: string;
  position?: number;
}

/** Returns a unique name that also tells an operator where the instance runs. */
function newHolder(): string {
  const host = hostname().replace(/[^\w.-]/g, "_");
  return `${host.slice(0, 64)}:${process.pid}:${newId()}`;
}

function unlessHeld(error: unknown): ClaimHeld {
  if (error instanceof ClaimHeld) return error;
  throw error;
}

export class Claim {
  /** How long a claim lasts without a renewal. */
  static ttlMs = 10_000;

  /** The fencing token for this holder's checkpoints, or 0 if the claim was never acquired or is released. */
  epoch = 0;
  /** Set when another instance has held the claim since it was acquired. */
  lost = false;
  /** Set by each renewal, to the checkpoint's position. The consumer clears it, or omits the position to force a check. */
  renewed: { position?: number } | undefined;
  /** Whether a claim or a renewal creates a deleted checkpoint again at the end of the log, instead of at 0. */
  atEnd = false;
  /** Set when the checkpoint was deleted. The consumer clears it. */
  wasDeleted = false;
  /** The leader stores it with the checkpoint, and accepts another one only with `change`. */
  query: Query | undefined;
  /** Only the first claim declares a change. Otherwise, two releases could take the claim from each other forever. */
  change: { widen?: "deliver" | "skip"; narrow?: true } = {};
  /** Former queries, whose events up to those positions are done. */
  passed: { query: Query; until: number }[] = [];
  /** The checkpoint's ranges of events that may have been passed while they were deleted. */
  hidden: number[] = [];
  private readonly holder = newHolder();
  private held = false;
  private timer: NodeJS.Timeout | undefined;
  private renewal: Promise<void> | undefined;

  constructor(
    private readonly requests: Requests,
    private readonly consumer: string,
    private readonly changed: () => void,
  ) {}

  /** Returns the node's response. Throws ClaimHeld if another instance holds the claim. */
  private request(more: object, timeoutMs?: number): Promise<Answer> {
    const params = {
      consumer: this.consumer,
      holder: this.holder,
      ttl_ms: Claim.ttlMs,
      ...(this.atEnd && { at_end: true }),
      ...more,
    };
    return this.requests.send("claim", params, { timeoutMs }, { toLeader: true });
  }

  private async requestWithQuery(): Promise<Answer> {
    const { query, change } = this;
    try {
      return await this.request(query ? { query: queryToWire(query), ...change } : {});
    } catch (error) {
      if (change.widen || !(error instanceof InvalidArgument && error.argument === "query")) throw error;
      return this.request({}); // the cluster cannot store a query yet
    }
  }

  /** Tries to acquire the claim, and starts renewing it. Returns false if another instance holds it. */
  async acquire(): Promise<boolean> {
    await this.stopRenewing();
    const granted = await this.requestWithQuery().catch(unlessHeld);
    this.change = {};
    if (granted instanceof ClaimHeld) return false;
    this.hidden = granted.hidden ?? [];
    const passed = granted.passed ? [granted.passed, ...(granted.passed.older ?? [])] : [];
    this.passed = passed.map(({ query, until }) => ({ query: queryFromWire(query), until }));
    if (granted.recreated) this.wasDeleted = true;
    [this.epoch, this.lost, this.renewed, this.held] = [granted.epoch, false, undefined, true];
    this.renewIn(Claim.ttlMs / 3);
    return true;
  }

  private renewIn(ms: number): void {
    this.timer = setTimeout(() => {
      this.renewal = this.renew();
    }, ms);
  }

  private async renew(): Promise<void> {
    let granted: Answer;
    try {
      granted = await this.request({}, Claim.ttlMs / 3);
    } catch (error) {
      if (error instanceof ClaimHeld) {
        this.lost = true;
        return this.changed();
      }
      // A lasting problem also fails the consumer's own calls, which report it.
      if (this.held) this.renewIn(Claim.ttlMs / 10);
      return;
    }
    if (granted.recreated) this.wasDeleted = true;
    if (granted.epoch === this.epoch) this.renewed = { position: granted.position };
    else this.lost = true;
    if (this.held) this.renewIn(Claim.ttlMs / 3);
    this.changed();
  }

  private async stopRenewing(): Promise<void> {
    this.held = false;
    clearTimeout(this.timer);
    await this.renewal; // otherwise it could arrive after a release, and acquire the claim again
  }

  /** Tells the leader why the consumer is stuck, if it is reachable. Never throws. */
  async report(failure: ReportedFailure): Promise<void> {
    const reason = shorten(failure.reason, REASON_BYTES_MAX);
    const params = { consumer: this.consumer, holder: this.holder, ...failure, reason };
    await this.requests.send("claim_fail", params, { timeoutMs: RELEASE_MS }, { toLeader: true }).catch(() => {});
  }

  /** Gives up the claim, so that a standby does not have to wait until it expires. Never throws. */
  async release(): Promise<void> {
    await this.stopRenewing();
    this.wasDeleted = false;
    if (this.epoch === 0) return;
    this.epoch = 0;
    const params = { consumer: this.consumer, holder: this.holder };
    await this.requests.send("release", params, { timeoutMs: RELEASE_MS }, { toLeader: true }).catch(() => {});
  }
}
