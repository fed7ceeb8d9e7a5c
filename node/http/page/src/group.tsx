/** One consumer group: its progress, its workers, its parked events, and the actions on them. */
import { h } from "preact";
import { call, hasCode, Refused } from "./api";
import { NextEvents } from "./consumer";
import { diagnoseGroup, Lag, Status } from "./diagnosis";
import { ItemView } from "./item";
import { ParkedEvent } from "./parked";
import { QuotedText } from "./payload";
import { type Group, lagSecondsOf, TO_LEADER, workersOf } from "./progress";
import { writeQuery } from "./query";
import { address } from "./route";
import { count, counted, exactDuration, Plain, Problem, Time } from "./text";

const PARKED_SHOWN = 20;
const WORKERS_SHOWN = 100;
const REWIND_EFFECT = "This resets the group, which discards its progress, its leases and its parked events.";

/** The count is a lower bound while the leader has not read all of the group's events. */
export function waitingOf({ waiting, halted, details }: Group): string {
  return `${count(waiting)}${halted || details.full || details.scanning ? "+" : ""}`;
}

function Delay({ group: { delay_ms = 0, next_due } }: { group: Group }): JSX.Element {
  if (delay_ms === 0) return <dd>none</dd>;
  return (
    <dd class="delay">
      {delay_ms % 1000 === 0 ? exactDuration(delay_ms / 1000) : `${count(delay_ms)} ms`}
      {next_due ? ["; the next event is due at ", <Time created={next_due} />] : ""}
    </dd>
  );
}

function Summary({ group }: { group: Group }): JSX.Element {
  const query = writeQuery(group.query);
  return (
    <dl class="summary">
      <dt>lag</dt>
      <dd>
        <Lag seconds={lagSecondsOf(group)} />
      </dd>
      <dt>events</dt>
      <dd>
        {waitingOf(group)} waiting, {count(group.leased)} leased, {count(group.parked)} parked
      </dd>
      <dt>done up to</dt>
      <dd>
        <NextEvents position={group.floor} />
      </dd>
      <dt>query</dt>
      <dd class="query">
        <a href={address("events", { query })}>
          <QuotedText text={query} />
        </a>
      </dd>
      <dt>key</dt>
      <dd>
        {typeof group.key === "string" ? group.key : ["the tag that starts with ", <Plain text={group.key.tag} />]}
      </dd>
      <dt>delay</dt>
      <Delay group={group} />
      <dt>options</dt>
      <dd>
        --lease-ms {group.lease_ms} --max-attempts {group.max_attempts} --max-parked {group.max_parked}
      </dd>
    </dl>
  );
}

function Workers({ group }: { group: Group }): JSX.Element {
  const workers = [...workersOf(group)].sort(([a], [b]) => a.localeCompare(b));
  if (workers.length === 0) return <p class="dim">No worker holds a lease or is waiting for events.</p>;
  return (
    <div>
      <table class="names workers">
        <thead>
          <tr>
            <th>member</th>
            <th class="number">leased events</th>
          </tr>
        </thead>
        <tbody>
          {workers.slice(0, WORKERS_SHOWN).map(([member, leased]) => (
            <tr>
              <td>{member === "" ? <span class="dim">unnamed</span> : <Plain text={member} />}</td>
              <td class="number">{leased > 0 ? count(leased) : "idle"}</td>
            </tr>
          ))}
        </tbody>
      </table>
      {workers.length > WORKERS_SHOWN && <p class="dim">And {count(workers.length - WORKERS_SHOWN)} more.</p>}
    </div>
  );
}

/** A corrupt group is loaded as its error, so that it can still be deleted. */
export class GroupView extends ItemView<Group | Refused> {
  protected override readonly kind = "Consumer group";
  private readonly after = Number(this.props.search.get("after"));

  protected override load(): Promise<Group | Refused> {
    const params = { group: this.name, after: this.after, limit: PARKED_SHOWN + 1, details: true, ...TO_LEADER };
    return call<Group>("group_get", params).catch((error) => {
      if (error instanceof Refused && error.fields.reason === "corrupt") return error;
      throw error;
    });
  }

  /** Without positions, it retries all parked events. */
  private unpark(positions: number[] | null, { skip }: { skip: boolean }): void {
    this.act(async () => {
      const result = await call<{ count: number }>("group_unpark", { group: this.name, positions, skip });
      if (result.count === 0) return "Nothing was changed, because the events were no longer parked.";
      return skip
        ? `Skipped ${counted(result.count, "event")}.`
        : `Queued ${counted(result.count, "event")} for retry.`;
    });
  }

  private skip(positions: number[]): void {
    const [what, them] =
      positions.length === 1 ? [`event ${positions[0]}`, "it"] : [`${positions.length} events`, "them"];
    if (window.confirm(`Skip ${what}? ${this.quoted} will never handle ${them}.`))
      this.unpark(positions, { skip: true });
  }

  private retryAll(parked: number): void {
    const question = `Retry all parked events of ${this.quoted}, currently ${count(parked)}?`;
    if (window.confirm(question)) this.unpark(null, { skip: false });
  }

  private rewind({ revision }: Group, choose: () => Promise<number>): void {
    this.act(async () => {
      const after = await choose();
      const question =
        `Reset ${this.quoted} to continue after position ${after}? Its leases and parked events are discarded. ` +
        "Earlier events are never delivered, and later events are delivered even if they were handled before.";
      if (!window.confirm(question)) return "";
      await call("group_put", { group: this.name, reset: true, after, if_revision: revision }).catch((error) => {
        if (!hasCode(error, "WRONG_EXPECTED_VERSION")) throw error;
        throw new Error("The group was not reset, because it has been changed meanwhile. Review it and try again.");
      });
      return `The group was reset, and continues after position ${count(after)}.`;
    });
  }

  private parked({ parked, parked_events = [] }: Group): JSX.Element {
    const { isBusy } = this.state;
    const shown = parked_events.slice(0, PARKED_SHOWN);
    const positions = shown.map(({ position }) => position);
    if (parked === 0) return <p class="dim">No event is parked.</p>;
    return (
      <div>
        <div class="places">
          <button type="button" disabled={isBusy} onClick={() => this.retryAll(parked)}>
            Retry all {count(parked)}…
          </button>
          {shown.length > 1 && (
            <button type="button" disabled={isBusy} onClick={() => this.skip(positions)}>
              Skip these {shown.length}…
            </button>
          )}
        </div>
        <ol class="parking">
          {shown.map((one) => (
            <ParkedEvent
              key={String(one.position)}
              parked={one}
              isBusy={isBusy}
              retry={() => this.unpark([one.position], { skip: false })}
              skip={() => this.skip([one.position])}
            />
          ))}
        </ol>
        <nav class="places" aria-label="Pages of parked events">
          {this.after > 0 && (
            <a class="button" href={address("group", { name: this.name })}>
              First
            </a>
          )}
          {parked_events.length > shown.length && (
            <a class="button" href={address("group", { name: this.name, after: Math.max(...positions) })}>
              Next
            </a>
          )}
        </nav>
      </div>
    );
  }

  protected override details(group: Group | Refused): JSX.Element {
    const question = `Delete the group ${this.quoted}, with its progress and its parked events?`;
    const deletion = this.deleteSection("Delete the group…", question, "group_delete", { group: this.name });
    if (group instanceof Refused)
      return (
        <div>
          <Problem text={group.message} />
          {deletion}
        </div>
      );
    return (
      <div>
        <Status findings={diagnoseGroup(group)} />
        <Summary group={group} />
        <h2>Workers</h2>
        <Workers group={group} />
        <h2>Parked events</h2>
        {this.parked(group)}
        {this.rewindSection(REWIND_EFFECT, (choose) => this.rewind(group, choose))}
        {deletion}
      </div>
    );
  }
}
