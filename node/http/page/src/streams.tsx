/** What there is: categories with their streams, and types. */
import { h } from "preact";
import { call, hasCode, Refused } from "./api";
import { Polling } from "./polling";
import { RecentStreams } from "./recent";
import { address, go, streamAddress } from "./route";
import { count, Pending, Plain } from "./text";

const LIMIT = 100;
const LIMIT_MAX = 10_000; // per request
const DENIED = "Your token may not read all of these. Enter a stream prefix that it covers in the field above.";

type Row = [name: string, value: number, state?: string];

interface Names {
  rows: Row[];
  hasMore: boolean;
}

/** Returns the first `wanted` names of a listing, whose pages can be short. */
async function list(method: string, key: string, params: object, wanted: number): Promise<Names> {
  const rows: Row[] = [];
  let after: unknown;
  while (after !== null && rows.length < wanted) {
    const limit = Math.min(wanted - rows.length, LIMIT_MAX);
    const page = await call<Record<string, unknown>>(method, { ...params, after, limit }).catch((error) => {
      throw hasCode(error, "ACCESS_DENIED") ? new Refused(error.code, DENIED, {}) : error;
    });
    rows.push(...(page[key] as Row[]));
    after = page.next;
  }
  return { rows, hasMore: after !== null };
}

async function withState(stream: string): Promise<Row[]> {
  try {
    const { version, state } = await call<{ version: number; state: string }>("stream_info", { stream });
    return [[stream, version, state]];
  } catch (error) {
    if (hasCode(error, "STREAM_NOT_FOUND", "INVALID_ARGUMENT")) return [];
    throw error;
  }
}

/**
 * A listing does not say which streams are deleted: they are those that the ordinary listing lacks. That one is read
 * second and further, so that it has the streams that are being created. No listing has a permanently deleted stream, so
 * the prefix is also tried as a name.
 */
async function listStreams(params: { prefix?: string; category?: string }, wanted: number): Promise<Names> {
  const { rows, hasMore } = await list("stream_list", "streams", { ...params, deleted: true }, wanted);
  const [ordinary, exact] = await Promise.all([
    list("stream_list", "streams", params, wanted + LIMIT),
    params.prefix && !params.category && rows[0]?.[0] !== params.prefix ? withState(params.prefix) : [],
  ]);
  const live = new Set(ordinary.rows.map(([name]) => name));
  const listed = rows.map(([name, version]): Row => [name, version, live.has(name) ? "live" : "deleted"]);
  return { rows: [...exact, ...listed], hasMore };
}

interface TableProps {
  key: string;
  title: string | (string | JSX.Element)[];
  number: string; // the heading of the second column
  load: (wanted: number) => Promise<Names>;
  link: (name: string) => string;
}

/** Shows names in their order, and more of them on request. */
class NameTable extends Polling<Names, TableProps> {
  private wanted = LIMIT;

  protected override load(): Promise<Names> {
    return this.props.load(this.wanted);
  }

  private more = async (): Promise<string> => {
    this.wanted += LIMIT;
    return "";
  };

  override render(): JSX.Element {
    const { title, number, link } = this.props;
    const { data, problem } = this.state;
    return (
      <section>
        <h2>{title}</h2>
        {!data && <Pending problem={problem} />}
        {data?.rows.length === 0 && <p class="dim">None</p>}
        {data && data.rows.length > 0 && (
          <table class="names">
            <thead>
              <tr>
                <th>name</th>
                <th class="number">{number}</th>
              </tr>
            </thead>
            <tbody>
              {data.rows.map(([name, value, state = "live"]) => (
                <tr key={name}>
                  <td>
                    <a href={link(name)}>
                      <Plain text={name} />
                    </a>
                    {state !== "live" && <em class="bad"> {state}</em>}
                  </td>
                  <td class="number">{count(value)}</td>
                </tr>
              ))}
            </tbody>
          </table>
        )}
        {data?.hasMore && (
          <button type="button" onClick={() => this.act(this.more)}>
            More
          </button>
        )}
      </section>
    );
  }
}

function search(event: Event): void {
  event.preventDefault();
  const input = (event.target as HTMLFormElement).elements.namedItem("prefix") as HTMLInputElement;
  go("streams", new URLSearchParams(input.value === "" ? {} : { prefix: input.value }));
}

/** Without a category and a prefix: all categories, types and streams; else the streams that are meant. */
export function Streams({ search: where }: { search: URLSearchParams }): JSX.Element {
  const category = where.get("category");
  const prefix = where.get("prefix");
  const events: Record<string, string> = prefix === null ? { category: category ?? "" } : { stream: `${prefix}*` };
  const params = { ...(category === null ? {} : { category }), ...(prefix === null ? {} : { prefix }) };
  return (
    <div>
      <div class="bar">
        <h1>
          {category === null && prefix === null ? "Streams" : <a href={address("streams")}>Streams</a>}{" "}
          {category !== null && ["of ", <Plain text={category} />]}
        </h1>
        {(category !== null || prefix !== null) && (
          <a class="button" href={address("events", events)}>
            Events of all these streams
          </a>
        )}
        <form class="jump" onSubmit={search}>
          <input
            name="prefix"
            aria-label="Stream name prefix"
            placeholder="name starts with"
            value={prefix ?? ""}
            spellCheck={false}
          />
          <button type="submit">Find</button>
        </form>
      </div>
      {prefix === null && <RecentStreams key={`recent?${where}`} search={where} />}
      {category === null && prefix === null ? (
        <div class="columns">
          <NameTable
            key="categories"
            title="Categories"
            number="events"
            load={(wanted) => list("category_list", "categories", {}, wanted)}
            link={(name) => address("streams", { category: name })}
          />
          <NameTable
            key="types"
            title="Types"
            number="events"
            load={(wanted) => list("type_list", "types", {}, wanted)}
            link={(name) => address("events", { type: name })}
          />
          <NameTable
            key="streams"
            title="All streams"
            number="version"
            load={(wanted) => listStreams({}, wanted)}
            link={streamAddress}
          />
        </div>
      ) : (
        <NameTable
          key={where.toString()}
          title={prefix === null ? "All streams" : ["Names that start with ", <Plain text={prefix} />]}
          number="version"
          load={(wanted) => listStreams(params, wanted)}
          link={streamAddress}
        />
      )}
      {prefix !== null && <RecentStreams key={`recent?${where}`} search={where} />}
    </div>
  );
}
