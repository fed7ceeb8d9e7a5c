/**
 * Finds the differences between a read model's database and a rebuild: after a change of the model's query or tables,
 * or after earlier events have gained tags. Each `checkEnd` throws to end a search.
 */

import type { Client } from "../client.js";
import { unpack } from "../connection/unpack.js";
import { describeEvent } from "../consumers/runner.js";
import { AccessDenied } from "../errors.js";
import { matches, type Query, queryFromWire } from "../query.js";
import { isSameData } from "../realms.js";
import { type Bookmark, includes, type Scope } from "./bookmark.js";

const TAGGINGS = "$taggings";
const TAGGED_EVENT_BYTES = 3; // in a tagging: the event's offset, and how many tags it had

const queryOf = ({ items }: Scope) => queryFromWire(items.length > 0 ? items : "all");

/** Returns the scope without its types and tags. */
function wholeStreams(scope: Scope): Scope {
  const items = scope.items.map(({ types: _types, tags: _tags, ...streams }) => streams);
  return { ...scope, items: items.every((item) => Object.keys(item).length > 0) ? items : [] };
}

/** Returns how many tags each event had before a tagging, by position in ascending order. */
function formerTagCounts(data: Uint8Array): Map<number, number> {
  const { from, had } = unpack(Buffer.from(data), 0) as { from: number; had: Uint8Array };
  const [list, counts] = [Buffer.from(had), new Map<number, number>()];
  for (let at = 0; at < list.length; at += TAGGED_EVENT_BYTES)
    counts.set(from + list.readUInt16LE(at), list.readUInt8(at + 2));
  return counts;
}

export class Gaps {
  /** How many taggings have been checked. Undefined if they are not followed. */
  taggings: number | undefined;
  /** Up to this position, a model with this scope has missed no event. */
  private covered: { scope: Scope; position: number } | undefined;
  private readonly rebuild: string;

  constructor(
    private readonly client: Client,
    private readonly name: string,
    private readonly query: Query,
    private readonly scope: Scope,
  ) {
    this.rebuild = `call rebuild("${name}")`;
  }

  /** Describes why this instance cannot continue from the bookmark. */
  async find(bookmark: Bookmark, checkEnd: () => void): Promise<string | undefined> {
    const { position } = bookmark;
    this.covered = this.taggings = undefined; // an undelete can bring events back
    const problem = (await this.findMissing(bookmark, checkEnd)) ?? (await this.findSurplus(bookmark, checkEnd));
    if (problem || !this.scope.items.some((item) => item.tags)) return problem;
    try {
      this.taggings = (position > 0 ? bookmark.taggings : undefined) ?? (await this.countTaggings(position));
      return await this.findTagged(position, checkEnd);
    } catch (error) {
      if (!(error instanceof AccessDenied)) throw error;
      this.taggings = undefined; // the nodes of release 1.3 show taggings only to administrators
      return undefined;
    }
  }

  /** Describes what a database with this bookmark lacks, compared to a rebuild by this instance. */
  async findMissing({ scope, position }: Bookmark, checkEnd: () => void): Promise<string | undefined> {
    if (!scope || position === 0) return undefined;
    const { covered, name, rebuild } = this;
    const table = this.scope.tables?.find((one) => scope.tables?.includes(one) === false);
    if (table) return `read model '${name}' has run without its table ${table}; ${rebuild} to fill it`;
    const after = covered && isSameData(covered.scope, scope) ? covered.position : 0;
    if (position <= after || includes(scope.items, this.scope.items)) return undefined;
    const old = queryOf(scope);
    for await (const event of this.client.read(this.query, { after, to: position, consistency: position })) {
      if (!matches(old, event)) {
        const missed = `earlier events, such as ${describeEvent(event)}; ${rebuild} to apply them`;
        return `the query of read model '${name}' has changed, and now matches ${missed}`;
      }
      this.covered = { scope, position: event.position };
      checkEnd();
    }
    this.covered = { scope, position };
    return undefined;
  }

  /** Describes the rows that a narrower query would keep even after their events are deleted or erased. */
  private async findSurplus({ scope, position }: Bookmark, checkEnd: () => void): Promise<string | undefined> {
    if (!scope || position === 0 || includes(this.scope.items, scope.items)) return undefined;
    const problem = (what: string) =>
      `the query of read model '${this.name}' has changed, and no longer matches ${what}; ` +
      `${this.rebuild} to remove their rows`;
    try {
      for await (const event of this.client.read(queryOf(scope), { to: position, consistency: position })) {
        if (!matches(this.query, event)) return problem(`earlier events, such as ${describeEvent(event)}`);
        checkEnd();
      }
      const removedAt = await this.findUnseenRemoval(scope, position, checkEnd);
      return removedAt === undefined ? undefined : problem(`the events that were removed at position ${removedAt}`);
    } catch (error) {
      if (error instanceof AccessDenied) return problem("streams that this account cannot read");
      throw error;
    }
  }

  /** Returns the position of a waiting removal in a stream that only the former query selects. */
  private async findUnseenRemoval(former: Scope, after: number, checkEnd: () => void): Promise<number | undefined> {
    const selected = wholeStreams(this.scope);
    if (includes(selected.items, wholeStreams(former).items)) return undefined;
    for await (const { life, live, position } of this.client.follow(queryOf(former), { after, life: true })) {
      if (life?.what === "erased") return position;
      if (life && !matches(queryOf(selected), { stream: life.stream, type: "", tags: [] })) return position;
      if (live) break;
      checkEnd();
    }
    return undefined;
  }

  /** Returns the number of taggings up to this position, or of all if it is 0. */
  private async countTaggings(position: number): Promise<number> {
    for await (const tagging of this.client.read(TAGGINGS, { backward: true, limit: position > 0 ? undefined : 1 }))
      if (tagging.position <= position || position === 0) return tagging.version;
    return 0;
  }

  /**
   * Describes an event up to this position that matches the query only since it has gained a tag. `subscribeAgain`
   * throws. It is called if later events were tagged, because a subscription may hold pages from before that.
   */
  async findTagged(position: number, checkEnd: () => void, subscribeAgain?: () => void): Promise<string | undefined> {
    if (this.taggings === undefined) return undefined;
    const { client, query } = this;
    for await (const record of client.read(TAGGINGS, { after: this.taggings })) {
      const had = formerTagCounts(record.dataBytes);
      const tagged = [...had.keys()].filter((one) => one <= position);
      const range = { after: (tagged[0] ?? 0) - 1, to: tagged.at(-1), consistency: record.position };
      for await (const event of tagged.length > 0 ? client.read(query, range) : []) {
        const { type, storedType, stream, tags } = event;
        if (matches(query, { type, storedType, stream, tags: tags.slice(0, had.get(event.position)) })) continue;
        const missed = `earlier events that have gained a tag, such as ${describeEvent(event)}`;
        return `the query of read model '${this.name}' now matches ${missed}; ${this.rebuild} when all tags are added`;
      }
      if (tagged.length < had.size) subscribeAgain?.();
      this.taggings = record.version;
      checkEnd();
    }
    return undefined;
  }
}
