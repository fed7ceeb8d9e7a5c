/** Moves the bytes of a machine through sockets, and has promises wait for it. */

import { connect, type Socket } from "node:net";
import { clearTimeout, now, setImmediate, setTimeout, sleep } from "../clock.js";
import { Closed } from "../errors.js";
import type { Batch } from "../events.js";
import { checkEncodable } from "../options.js";
import { splitNode } from "./address.js";
import type { Link } from "./link.js";
import { Lookups } from "./lookups.js";
import type { Machine } from "./machine.js";
import { type Call, CLOSED } from "./node.js";
import { isUntrusted, whyNot } from "./secure.js";
import { Subscription, type SubscriptionOptions, type Target } from "./subscription.js";

const TIMER_MS_MAX = 2 ** 31 - 1;

export class Sockets {
  /** For each node, the index of the address to try first. It advances when an address does not respond. */
  private readonly firstAddress = new Map<string, number>();
  private readonly lookups = new Lookups();
  private planned = false;
  private timer: NodeJS.Timeout | undefined;
  private readonly sockets = new Set<Socket>();
  private awake = true; // sockets keep the program running

  constructor(readonly machine: Machine) {}

  now(): number {
    return now();
  }

  // ---- the loop ----

  /** Something has happened: what follows is done once for all that this turn of the loop brings. */
  tell(what: () => void): void {
    this.machine.now = this.now();
    what();
    this.plan();
  }

  plan(): void {
    if (this.planned) return;
    this.planned = true;
    setImmediate(() => this.work());
  }

  private work(): void {
    this.planned = false;
    const { machine } = this;
    machine.now = this.now();
    const due = machine.work();
    for (const link of machine.changed) this.apply(link);
    machine.changed.clear();
    clearTimeout(this.timer);
    this.keepAwake(machine.busy());
    if (due === Number.POSITIVE_INFINITY) return;
    this.timer = setTimeout(() => this.work(), Math.min(Math.max(0, due - this.now()), TIMER_MS_MAX));
    if (!this.awake) this.timer.unref();
  }

  /** A program ends when it waits for nothing, although connections are open. */
  private keepAwake(awake: boolean): void {
    if (awake === this.awake) return;
    this.awake = awake;
    for (const socket of this.sockets) awake ? socket.ref() : socket.unref();
  }

  /** Do what the link says. */
  private apply(link: Link): void {
    const socket = link.handle as Socket | null;
    if (link.closed) {
      socket?.destroy();
    } else if (socket === null) {
      link.handle = this.connect(link);
      this.send(link.handle as Socket, link);
    } else {
      this.send(socket, link);
      if (link.paused !== socket.isPaused()) link.paused ? socket.pause() : socket.resume();
    }
  }

  private send(socket: Socket, link: Link): void {
    if (link.out.length === 0 || !link.trusted) return;
    socket.write(link.out.length === 1 ? (link.out[0] as Uint8Array) : Buffer.concat(link.out));
    link.out = [];
  }

  private connect(link: Link): Socket {
    const [host, port] = splitNode(link.address);
    const { trust } = this.machine.address;
    const known = () => {
      link.trusted = true;
      link.heard = this.now();
      this.send(socket, link);
    };
    link.trusted = trust === undefined;
    const first = this.firstAddress.get(link.address) ?? 0;
    const options = { host, port, noDelay: true, autoSelectFamily: true, lookup: this.lookups.resolver(link, first) };
    const socket: Socket = trust ? trust.connect(options, known) : connect(options);
    link.connecting = true;
    socket.once("connect", () => {
      link.connecting = false;
      link.heard = this.now();
    });
    let responded = false;
    socket.once("data", () => {
      responded = true;
    });
    let why = CLOSED;
    let untrusted = false;
    this.sockets.add(socket);
    socket.on("data", (data: Buffer) => this.tell(() => this.machine.received(link, data)));
    socket.on("error", (error) => {
      why = whyNot(error) || why;
      untrusted ||= isUntrusted(error);
    });
    socket.on("close", () => {
      this.sockets.delete(socket);
      if (!responded && !link.resolving) this.firstAddress.set(link.address, first + 1);
      this.tell(() => this.machine.lost(link, why, untrusted));
    });
    if (!this.awake) socket.unref();
    return socket;
  }

  // ---- waiting ----

  /** Start it and wait for its end. */
  call(call: Call, signal: AbortSignal | undefined): Promise<unknown> {
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      const abort = () => {
        this.tell(() => this.machine.cancel(call));
        reject(signal?.reason);
      };
      call.wake = () => {
        signal?.removeEventListener("abort", abort);
        if (call.error) reject(call.error);
        else resolve(call.result);
      };
      this.tell(() => this.machine.start(call));
      signal?.addEventListener("abort", abort, { once: true });
    });
  }

  follow(what: Target, after: number, options?: SubscriptionOptions): Subscription {
    checkEncodable(what, "subscribe");
    if (this.machine.closed) throw new Closed("the client is closed");
    this.machine.now = this.now();
    const subscription = new Subscription(this.machine, what, after, options);
    this.plan();
    return subscription;
  }

  unfollow(subscription: Subscription): void {
    subscription.end(null);
    this.plan();
  }

  /** Have next() return nothing. */
  cancel(subscription: Subscription): void {
    subscription.cancelled = true;
    subscription.wake?.();
  }

  /** Returns the next batch, or undefined if the subscription was cancelled or has ended without an error. */
  async next(subscription: Subscription): Promise<Batch | undefined> {
    for (;;) {
      const batch = subscription.take();
      if (this.machine.changed.size > 0) this.plan();
      if (batch) {
        await this.machine.reader.settle(batch.events);
        return batch;
      }
      if (subscription.error) {
        Error.captureStackTrace(subscription.error); // the caller's stack
        throw subscription.error;
      }
      if (subscription.ended || subscription.cancelled) return undefined;
      await new Promise<void>((resolve) => {
        subscription.wake = resolve;
      });
    }
  }

  sleep(ms: number): Promise<void> {
    return sleep(ms);
  }

  async close(): Promise<void> {
    this.machine.shut();
    this.work();
    await Promise.all([...this.sockets].map((socket) => new Promise((resolve) => socket.once("close", resolve))));
  }
}
