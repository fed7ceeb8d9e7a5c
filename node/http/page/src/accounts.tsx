/** Shows what each account uses on this node, the heaviest first, in the order of `annal stats --accounts`. */
import { h } from "preact";
import { type ClusterStatus, call, type Member, PROMPTLY } from "./api";
import { Polling } from "./polling";
import { bytes, count, counted, Pending, Plain } from "./text";

const ROWS_SHOWN = 100;
const FIRST_INTERVAL_MS = 1000; // a rate needs two samples

interface Account {
  account: string;
  requests: number;
  request_bytes: number;
  response_bytes: number;
  read_us: number;
  condition_us: number;
  writes_waiting: number;
  unsent_bytes: number;
  connections: number;
  subscriptions: number;
  clients: { address: string; client: string }[];
}

interface Sample {
  time: number; // ms
  node_id: number;
  accounts: Account[];
}

interface Row extends Account {
  busyPercent: number;
  requestRate: number;
  inRate: number;
  outRate: number;
}

interface Usage {
  node: number;
  rows: Row[];
  others: Member[];
}

const WEIGHTS = ["writes_waiting", "busyPercent", "requestRate", "connections", "requests"] as const;

const COLUMNS: [title: string, text: (row: Row) => string][] = [
  ["busy", (row) => `${row.busyPercent} %`],
  ["requests/s", (row) => count(row.requestRate)],
  ["in/s", (row) => size(row.inRate)],
  ["out/s", (row) => size(row.outRate)],
  ["waiting writes", (row) => count(row.writes_waiting)],
  ["connections", (row) => count(row.connections)],
  ["subscriptions", (row) => count(row.subscriptions)],
  ["unsent", (row) => size(row.unsent_bytes)],
];

function size(value: number): string {
  if (value >= 10 * 2 ** 20) return bytes(value);
  return value >= 10 * 2 ** 10 ? `${count(value / 2 ** 10)} KiB` : `${count(value)} B`;
}

async function sample(): Promise<Sample> {
  return { ...(await call<Omit<Sample, "time">>("account_stats", PROMPTLY)), time: performance.now() };
}

function rowsOf(before: Sample, now: Sample): Row[] {
  const earlier = new Map(before.accounts.map((one) => [one.account, one]));
  const rows = now.accounts.map((one) => {
    const rate = (key: Exclude<keyof Account, "account" | "clients">): number =>
      (Math.max(0, one[key] - (earlier.get(one.account)?.[key] ?? 0)) * 1000) / (now.time - before.time);
    return {
      ...one,
      busyPercent: Math.floor((rate("read_us") + rate("condition_us")) / 10_000),
      requestRate: Math.round(rate("requests")),
      inRate: rate("request_bytes"),
      outRate: rate("response_bytes"),
    };
  });
  return rows.sort((one, other) => WEIGHTS.map((key) => other[key] - one[key]).find(Boolean) ?? 0);
}

function accountRow(row: Row): JSX.Element {
  const clients = row.clients.map(({ address, client }, at) => [
    at > 0 && ", ",
    address,
    client && [" (", <Plain text={client} />, ")"],
  ]);
  return (
    <tr>
      <td class="name">
        <Plain text={row.account} />
      </td>
      {COLUMNS.map(([title, text]) => (
        <td data-name={title} class="number">
          {text(row)}
        </td>
      ))}
      <td data-name="clients" class="instance">
        <span>{clients.length > 0 ? clients : "–"}</span>
      </td>
    </tr>
  );
}

function usage({ rows, others }: Usage): JSX.Element {
  return (
    <div>
      <p class="dim">
        {rows.length > ROWS_SHOWN && `${ROWS_SHOWN} of `}
        {counted(rows.length, "account")}, the heaviest first. Busy is the time spent on reads and conditions, where 100
        % is one thread.
      </p>
      {others.length > 0 && (
        <p class="places">
          <span class="dim">Each node counts only its own work. Also see</span>
          {others.map((node) => (
            <a href={`${location.protocol}//${node.client_address}/#/accounts`}>
              node {node.id}
              {node.state === "leader" && " (leader)"}
            </a>
          ))}
        </p>
      )}
      <div class="scrolls">
        <table class="cards">
          <thead>
            <tr>
              <th>account</th>
              {COLUMNS.map(([title]) => (
                <th class="number">{title}</th>
              ))}
              <th>busiest clients</th>
            </tr>
          </thead>
          <tbody>{rows.slice(0, ROWS_SHOWN).map(accountRow)}</tbody>
        </table>
      </div>
    </div>
  );
}

export class Accounts extends Polling<Usage> {
  private readonly samples = new Map<number, Sample>(); // by node, because a load balancer can choose any

  protected async load(): Promise<Usage> {
    const now = await sample();
    const before = this.samples.get(now.node_id);
    this.samples.set(now.node_id, now);
    if (before === undefined) {
      await new Promise((resolve) => window.setTimeout(resolve, FIRST_INTERVAL_MS));
      return this.load();
    }
    const { nodes } = await call<ClusterStatus>("cluster_status", PROMPTLY);
    return { node: now.node_id, rows: rowsOf(before, now), others: nodes.filter(({ id }) => id !== now.node_id) };
  }

  override render(): JSX.Element {
    const { data, problem } = this.state;
    return (
      <div class="consumers accounts">
        <h1>Accounts{data && ` on node ${data.node}`}</h1>
        {data ? usage(data) : <Pending problem={problem} />}
      </div>
    );
  }
}
