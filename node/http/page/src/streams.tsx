/** What there is: categories with their streams, and types. */
import { Component, h } from "preact";
import { call, hasCode } from "./api";
import { RecentStreams } from "./recent";
import { address, go } from "./route";
import { count, Plain } from "./text";

const LIMIT = 100;
const DENIED = "Your token may not read all of these. Enter a stream prefix that it covers in the field above.";

interface Names {
  names: [string, number][];
  next: string | null;
}

async function list(method: string, key: string, params: object): Promise<Names> {
  const answer = await call<Record<string, unknown>>(method, { limit: LIMIT, ...params });
  return { names: answer[key] as [string, number][], next: answer.next as string | null };
}

interface TableProps {
  title: string;
  number: string; // what stands beside a name
  load: (after: object) => Promise<Names>;
  link: (name: string) => string;
}

/** Names in their order, one page after the other. */
class NameTable extends Component<TableProps, Names & { problem: string; loaded: boolean }> {
  override state = { names: [] as [string, number][], next: null as string | null, problem: "", loaded: false };

  override componentDidMount(): void {
    this.more();
  }

  private more = async (): Promise<void> => {
    try {
      const { names, next } = await this.props.load(this.state.next === null ? {} : { after: this.state.next });
      this.setState({ names: [...this.state.names, ...names], next, problem: "", loaded: true });
    } catch (error) {
      this.setState({ problem: hasCode(error, "ACCESS_DENIED") ? DENIED : (error as Error).message });
    }
  };

  override render(): JSX.Element {
    const { title, number, link } = this.props;
    const { names, next, problem, loaded } = this.state;
    return (
      <section>
        <h2>{title}</h2>
        {problem && (
          <p class="problem" role="alert">
            {problem}
          </p>
        )}
        {loaded && names.length === 0 && <p class="dim">None</p>}
        {names.length > 0 && (
          <table class="names">
            <thead>
              <tr>
                <th>name</th>
                <th class="number">{number}</th>
              </tr>
            </thead>
            <tbody>
              {names.map(([name, value]) => (
                <tr key={name}>
                  <td>
                    <a href={link(name)}>
                      <Plain text={name} />
                    </a>
                  </td>
                  <td class="number">{count(value)}</td>
                </tr>
              ))}
            </tbody>
          </table>
        )}
        {next !== null && (
          <button type="button" onClick={this.more}>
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
          {category !== null && <Plain text={`of ${category}`} />}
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
            title="Categories"
            number="events"
            load={(after) => list("category_list", "categories", after)}
            link={(name) => address("streams", { category: name })}
          />
          <NameTable
            title="Types"
            number="events"
            load={(after) => list("type_list", "types", after)}
            link={(name) => address("events", { type: name })}
          />
          <NameTable
            title="All streams"
            number="version"
            load={(after) => list("stream_list", "streams", after)}
            link={(name) => address("events", { stream: name })}
          />
        </div>
      ) : (
        <NameTable
          key={where.toString()}
          title={prefix === null ? "All streams" : `Names that start with ${prefix}`}
          number="version"
          load={(after) => list("stream_list", "streams", { ...params, ...after })}
          link={(name) => address("events", { stream: name })}
        />
      )}
      {prefix !== null && <RecentStreams key={`recent?${where}`} search={where} />}
    </div>
  );
}
