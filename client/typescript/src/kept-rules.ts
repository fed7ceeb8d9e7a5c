/**
 * Keeps a renamed type from escaping the cluster's tag rules, which know only stored names.
 *
 * An event under a name that no rule lists would be stored without its tag, and conditions would overlook it. So a
 * client with former names reads the kept rules before its first write, and again before it rejects an event.
 */

import type { Write } from "./append.js";
import type { Requests } from "./connection/requests.js";
import { AccessDenied, InvalidArgument } from "./errors.js";

interface Rule {
  types?: string[];
  categories?: string[];
  field: string;
  prefix?: string;
}

function applies(rule: Rule, name: string, category: string): boolean {
  return (rule.types?.includes(name) ?? true) && (rule.categories?.includes(category) ?? true);
}

/** Returns whether other rules, or an event's own tags, give the kind of tag that a rule gives. */
function isReplaced({ prefix }: Rule, by: readonly Rule[], tags: readonly string[] = []): boolean {
  return by.some((one) => one.prefix === prefix) || (!!prefix && tags.some((tag) => tag.startsWith(prefix)));
}

export class KeptRules {
  private rules: readonly Rule[] = [];

  constructor(private readonly requests: Requests) {}

  async read(timeoutMs: number | undefined): Promise<void> {
    try {
      const { rules } = await this.requests.send("tag_list", { consistency: "linearizable" }, { timeoutMs });
      this.rules = rules.map((kept: { rule: Rule }) => kept.rule);
    } catch (error) {
      if (!(error instanceof AccessDenied)) throw error; // an account that may read nothing cannot see the rules
    }
  }

  /** Returns an error if an event would lack a tag that it would get under another name of its type. */
  problemOf(writes: readonly Write[] = []): InvalidArgument | undefined {
    const { registry } = this.requests.machine.reader;
    for (const { stream, events } of this.rules.length > 0 ? writes : []) {
      const category = String(stream).split("-", 1)[0] as string;
      for (const { type, tags } of events) {
        for (const other of registry.namesOf(type)) {
          const own = this.rules.filter((rule) => applies(rule, type, category));
          const lost = this.rules.find((rule) => applies(rule, other, category) && !isReplaced(rule, own, tags));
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
