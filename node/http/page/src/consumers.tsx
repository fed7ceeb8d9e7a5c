/** Lists the consumer groups and the single consumers, with their lag, their workers and why they are stuck. */
import { h } from "preact";
import { hasCode } from "./api";
import { Instance, NextEvents } from "./consumer";
import { diagnoseConsumer, diagnoseGroup, Lag, Status } from "./diagnosis";
import { waitingOf } from "./group";
import { Polling } from "./polling";
import {
  type Consumer,
  type ConsumerPage,
  type Group,
  lagSecondsOf,
  listConsumers,
  listGroups,
  workersOf,
} from "./progress";
import { address, go } from "./route";
import { count, counted, Pending, Plain, Problem } from "./text";

const GROUPS_SHOWN = 50;

/** Each list can fail without the other: only groups need a leader. */
interface Lists {
  groups: Group[] | Error;
  singles: ConsumerPage | Error;
}

function Unlisted({ error }: { error: Error }): JSX.Element {
  const hint = " Enter a name or a prefix that your token covers in the field above.";
  return <Problem text={hasCode(error, "ACCESS_DENIED") ? `${error.message}.${hint}` : error.message} />;
}

function Table({ numbers, last, rows }: { numbers: string[]; last: string[]; rows: JSX.Element[] }): JSX.Element {
  return (
    <table class="cards">
      <thead>
        <tr>
          <th>name</th>
          {numbers.map((title) => (
            <th class="number">{title}</th>
          ))}
          {last.map((title) => (
            <th>{title}</th>
          ))}
        </tr>
      </thead>
      <tbody>{rows}</tbody>
    </table>
  );
}

function numberCell(name: string, content: string | JSX.Element): JSX.Element {
  return (
    <td data-name={name} class="number">
      {content}
    </td>
  );
}

function nameCell(view: string, name: string): JSX.Element {
  return (
    <td class="name">
      <a href={address(view, { name })}>
        <Plain text={name} />
      </a>
    </td>
  );
}

function groupRow(group: Group): JSX.Element {
  return (
    <tr key={group.group}>
      {nameCell("group", group.group)}
      {numberCell("lag", <Lag seconds={lagSecondsOf(group)} />)}
      {numberCell("waiting", waitingOf(group))}
      {numberCell("leased", count(group.leased))}
      {numberCell("parked", count(group.parked))}
      {numberCell("workers", count(workersOf(group).size))}
      <td class="why">
        <Status findings={diagnoseGroup(group)} />
      </td>
    </tr>
  );
}

function consumerRow(consumer: Consumer): JSX.Element {
  return (
    <tr key={consumer.consumer}>
      {nameCell("consumer", consumer.consumer)}
      {numberCell("lag", <Lag seconds={consumer.lagSeconds} />)}
      {numberCell("behind", count(consumer.behind))}
      {numberCell("position", <NextEvents position={consumer.position} />)}
      <td data-name="instance" class="instance">
        <Instance consumer={consumer} />
      </td>
      <td class="why">
        <Status findings={[diagnoseConsumer(consumer)]} />
      </td>
    </tr>
  );
}

export class Consumers extends Polling<Lists> {
  private readonly prefix = this.props.search.get("prefix") ?? "";
  private readonly after = this.props.search.get("after") ?? "";
  private typed = this.prefix;

  protected override async load(): Promise<Lists> {
    // The audit log would record every repetition of a denied request.
    const unlessDenied = <List,>(last: List | Error | undefined, list: () => Promise<List>): Promise<List | Error> =>
      last instanceof Error && hasCode(last, "ACCESS_DENIED") ? Promise.resolve(last) : list().catch((error) => error);
    const [groups, singles] = await Promise.all([
      unlessDenied(this.last?.groups, () => listGroups(this.prefix)),
      unlessDenied(this.last?.singles, () => listConsumers(this.prefix, this.after)),
    ]);
    return { groups, singles };
  }

  /** Links to this view with some parameters changed. An empty value removes a parameter. */
  private link(title: string, changes: Record<string, string>): JSX.Element {
    const search = Object.entries({ ...Object.fromEntries(this.props.search), ...changes });
    return (
      <a class="button" href={address("consumers", Object.fromEntries(search.filter(([, value]) => value !== "")))}>
        {title}
      </a>
    );
  }

  private type = (event: Event): void => {
    this.typed = (event.target as HTMLInputElement).value;
  };

  private find = (event: Event): void => {
    event.preventDefault();
    go("consumers", new URLSearchParams(this.typed ? { prefix: this.typed } : {}));
  };

  private groups(all: Group[]): JSX.Element {
    if (all.length === 0) return <p class="dim">No consumer group was found.</p>;
    const stuck = all.filter((group) => diagnoseGroup(group).some((finding) => finding.needsAction));
    const onlyStuck = this.props.search.has("stuck");
    const chosen = onlyStuck ? stuck : all;
    const skipped = Number(this.props.search.get("skip")) || 0;
    const rows = chosen.slice(skipped, skipped + GROUPS_SHOWN).map(groupRow);
    return (
      <div>
        <p class="places">
          <span class="dim">
            {counted(all.length, "group")}, sorted by lag. {count(stuck.length)} {stuck.length === 1 ? "needs" : "need"}{" "}
            attention.
          </span>
          {onlyStuck && this.link("Show all", { stuck: "", skip: "" })}
          {!onlyStuck && stuck.length > 0 && this.link("Show only those", { stuck: "1", skip: "" })}
        </p>
        <Table numbers={["lag", "waiting", "leased", "parked", "workers"]} last={["status"]} rows={rows} />
        <nav class="places" aria-label="Pages of groups">
          {skipped > 0 && this.link("First", { skip: "" })}
          {skipped + GROUPS_SHOWN < chosen.length && this.link("Next", { skip: String(skipped + GROUPS_SHOWN) })}
        </nav>
      </div>
    );
  }

  private singles({ consumers, next }: ConsumerPage): JSX.Element {
    return (
      <div>
        {consumers.length === 0 ? (
          <p class="dim">No consumer's checkpoint was found.</p>
        ) : (
          <Table
            numbers={["lag", "behind", "position"]}
            last={["active instance", "status"]}
            rows={consumers.map(consumerRow)}
          />
        )}
        <nav class="places" aria-label="Pages of consumers">
          {this.after !== "" && this.link("First", { after: "" })}
          {next !== undefined && this.link("Next", { after: next })}
        </nav>
      </div>
    );
  }

  override render(): JSX.Element {
    const { groups, singles } = this.state.data ?? {};
    return (
      <div class="consumers">
        <div class="bar">
          <h1>Consumers</h1>
          <form class="jump" onSubmit={this.find}>
            <input
              name="prefix"
              aria-label="Name or prefix"
              placeholder="Name or prefix"
              value={this.typed}
              onInput={this.type}
            />
            <button type="submit">Find</button>
          </form>
        </div>
        <section class="groups">
          <h2>Groups</h2>
          {groups instanceof Error ? (
            <Unlisted error={groups} />
          ) : groups ? (
            this.groups(groups)
          ) : (
            <Pending problem="" />
          )}
        </section>
        <section class="singles">
          <h2>Single consumers</h2>
          {singles instanceof Error ? (
            <Unlisted error={singles} />
          ) : singles ? (
            this.singles(singles)
          ) : (
            <Pending problem="" />
          )}
        </section>
      </div>
    );
  }
}
