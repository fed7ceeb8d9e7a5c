/**
 * Keeps a renamed type from escaping the cluster's tag rules, which know only stored names.
 *
 * An event under a name that no rule lists would be stored without its tag, and conditions would overlook it. So a
 * client reads the kept rules before it writes a renamed type, unless it has just read them, and before it rejects an
 * event.
 */

import type { ReadyEvent, Write } from "./append.js";
import type { Requests } from "./connection/requests.js";
import { AccessDenied, InvalidArgument } from "./errors.js";
import { derivedTags } from "./tags.js";

const REFRESH_MS = 5000;

interface Rule {
  types?: string[];
  categories?: string[];
  field: string;
  prefix?: string;
  optional?: boolean;
}

function applies(rule: Rule, name: string, category: string): boolean {
  return (rule.types?.includes(name) ?? true) && (rule.categories?.includes(category) ?? true);
}

/** Returns the tags that a rule gives the event, or undefined if the event's data does not fit it. */
function tagsOf({ field, prefix = "", optional }: Rule, event: ReadyEvent["wire"]): string[] | undefined {
  try {
    return derivedTags({ field, prefix, optional }, event);
  } catch {
    return undefined;
  }
}

/** Returns whether other rules, or the event's own tags, give the tags that a rule would give. */
function isReplaced(rule: Rule, by: readonly Rule[], event: ReadyEvent["wire"]): boolean {
  const { field, prefix = "" } = rule;
  if (by.some((one) => one.field === field && (one.prefix ?? "") === prefix)) return true;
  const tags = [...(event.tags ?? []), ...by.flatMap((one) => tagsOf(one, event) ?? [])];
  // If the field was renamed too, only the kind of tag is known.
  return tagsOf(rule, event)?.every((tag) => tags.includes(tag)) ?? tags.some((tag) => tag.startsWith(prefix));
}

export class KeptRules {
  private rules: readonly Rule[] = [];
  private expires = Number.NEGATIVE_INFINITY;

  constructor(private readonly requests: Requests) {}

  readonly read = async (timeoutMs: number | undefined): Promise<void> => {
    try {
      const { rules } = await this.requests.send("tag_list", { consistency: "linearizable" }, { timeoutMs });
      this.rules = rules.map((kept: { rule: Rule }) => kept.rule);
    } catch (error) {
      // A node of release 1.3 shows the rules only to accounts that may read.
      if (!(error instanceof AccessDenied)) throw error;
    }
    this.expires = this.requests.io.now() + REFRESH_MS;
  };

  mustRead(writes: readonly Write[] = []): boolean {
    const { registry } = this.requests.machine.reader;
    if (!writes.some(({ events }) => events.some(({ type }) => registry.namesOf(type).length > 0))) return false;
    return this.requests.io.now() >= this.expires || this.problemOf(writes) !== undefined;
  }

  /** Returns an error if an event would lack a tag that it would get under another name of its type. */
  problemOf(writes: readonly Write[] = []): InvalidArgument | undefined {
    const { registry } = this.requests.machine.reader;
    for (const { stream, events } of this.rules.length > 0 ? writes : []) {
      const category = String(stream).split("-", 1)[0] as string;
      for (const event of events) {
        const { type } = event;
        for (const other of registry.namesOf(type)) {
          const own = this.rules.filter((rule) => applies(rule, type, category));
          const lost = this.rules.find((rule) => applies(rule, other, category) && !isReplaced(rule, own, event));
          if (!lost) continue;
          return new InvalidArgument(
            `the kept tag rule for ${lost.field} covers ${other} but not ${type}, so conditions would overlook this ` +
              `event; keep the same rule for ${type} with \`annal tag add --keep --allow-unseen\``,
            { argument: "events" },
          );
        }
      }
    }
    return undefined;
  }
}
