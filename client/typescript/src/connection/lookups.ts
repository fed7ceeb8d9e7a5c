/** Host name resolution. A lookup outlasts a connection that gives up on it, and serves the next one. */

import { type LookupAddress, type LookupOptions, lookup } from "node:dns";
import type { LookupFunction } from "node:net";
import { now } from "../clock.js";
import type { Link } from "./link.js";

const LOOKUP_MS = 30_000; // how long an unused result waits for a connection

interface Lookup {
  found: Promise<LookupAddress[] | Error>;
  expires: number;
}

export class Lookups {
  private readonly unused = new Map<string, Lookup>();

  private start(address: string, host: string, options: LookupOptions): Lookup {
    const known = this.unused.get(address);
    if (known !== undefined && now() < known.expires) return known;
    const found: Lookup["found"] = new Promise((resolve) => {
      lookup(host, { ...options, all: true }, (error, addresses) => resolve(error ?? addresses));
    });
    const started = { found, expires: now() + LOOKUP_MS };
    this.unused.set(address, started);
    return started;
  }

  /** Returns a resolver for the link that starts the list of a name's addresses at the index `first`. */
  resolver(link: Link, first: number): LookupFunction {
    return (host, options, done) => {
      link.resolving = true;
      this.start(link.address, host, options).found.then((found) => {
        if (link.closed) return;
        this.unused.delete(link.address);
        link.resolving = false;
        link.heard = now();
        if (!Array.isArray(found)) return done(found, "", 0);
        const rotated = found.map((_, index) => found[(first + index) % found.length] as LookupAddress);
        const { address, family } = rotated[0] as LookupAddress;
        return options.all ? done(null, rotated as never, 0) : done(null, address, family);
      });
    };
  }
}
