/** What events are looked for, as parts that all hold: it stands in the address of the view. */
import { Component, h } from "preact";
import { call, type QueryItem } from "./api";
import { QuotedText } from "./payload";
import { parseQuery } from "./query";
import { address, changed, exactStream, go } from "./route";
import { Plain, Problem } from "./text";

export const KINDS = ["type", "stream", "category", "tag", "query", "text"] as const;
export type Kind = (typeof KINDS)[number];

/** A `stream` that ends in * is a prefix. `text` is not part of a query (see `holds`). */
export function queryOf(search: URLSearchParams): QueryItem[] {
  const query = search.get("query");
  if (query !== null) return parseQuery(query);
  const item: QueryItem = {};
  const all = (kind: Kind): string[] => search.getAll(kind);
  if (all("type").length > 0) item.types = all("type");
  if (all("tag").length > 0) item.tags = all("tag");
  if (all("category").length > 0) item.categories = all("category");
  const isPrefix = (value: string): boolean => /(?<!\\)\*$/.test(value);
  const streams = all("stream").flatMap((value) => (isPrefix(value) ? [] : value.replace(/\\\*$/, "*")));
  const items: QueryItem[] = all("stream")
    .filter(isPrefix)
    .map((value) => ({ ...item, stream_prefix: value.slice(0, -1) }));
  if (streams.length > 0) items.push({ ...item, streams });
  if (items.length > 0 && !all("stream").includes("*")) return items;
  return Object.keys(item).length > 0 ? [item] : [];
}

/** Returns the stream's name if the filter selects exactly one. */
export function streamOf(search: URLSearchParams): string | undefined {
  return search.getAll("stream").length === 1 && !search.has("query") ? queryOf(search)[0]?.streams?.[0] : undefined;
}

const HINTS: Record<Kind, string> = {
  type: "",
  stream: "Order-42 or Order-*",
  category: "",
  tag: "customer:7",
  query: "type=A,B tag=C; category=D",
  text: "in data or metadata",
};

/** A query says all but the text. */
function add(search: URLSearchParams, kind: Kind, value: string): void {
  if (kind === "query") for (const other of KINDS) other === "text" || search.delete(other);
  else if (kind !== "text") search.delete("query");
  search.append(kind, value);
}

async function suggest(kind: Kind, typed: string): Promise<string[]> {
  if (kind === "tag" || kind === "query" || kind === "text") return [];
  const lists = {
    type: "type_list",
    category: "category_list",
    stream: "stream_list",
  } as const;
  const answer = await call<Record<string, [string, number][]>>(lists[kind], {
    prefix: typed,
    limit: 12,
  });
  const found = answer[{ type: "types", category: "categories", stream: "streams" }[kind]] ?? [];
  return found.map(([name]) => (kind === "stream" ? exactStream(name) : name));
}

interface Props {
  view: string;
  search: URLSearchParams;
}

export class Filter extends Component<Props, { kind: Kind; names: string[]; problem: string }> {
  override state = { kind: "type" as Kind, names: [] as string[], problem: "" };
  private typed = 0;

  /** Returns a copy of the filter that starts at the first page. */
  private restarted(): URLSearchParams {
    return changed(this.props.search, { from: null, open: null });
  }

  private add = (event: Event): void => {
    event.preventDefault();
    const form = event.target as HTMLFormElement;
    const input = form.elements.namedItem("value") as HTMLInputElement;
    const value = input.value.trim();
    if (value === "") return;
    const search = this.restarted();
    add(search, this.state.kind, value);
    try {
      queryOf(search);
      input.value = "";
      this.setState({ names: [], problem: "" });
      go(this.props.view, search);
    } catch (error) {
      this.setState({ problem: (error as Error).message });
    }
  };

  private type = async (event: Event): Promise<void> => {
    const number = ++this.typed;
    const names = await suggest(this.state.kind, (event.target as HTMLInputElement).value).catch(() => []);
    if (number === this.typed) this.setState({ names });
  };

  private chips(): JSX.Element[] {
    return KINDS.flatMap((kind) =>
      this.props.search.getAll(kind).map((value) => {
        const without = this.restarted();
        without.delete(kind, value);
        return (
          <a class="chip" href={address(this.props.view, without)} title="Remove this filter">
            <span class="dim">{kind}</span> {kind === "query" ? <QuotedText text={value} /> : <Plain text={value} />}{" "}
            <span aria-hidden="true">×</span>
            <span class="hidden"> remove</span>
          </a>
        );
      }),
    );
  }

  override render(): JSX.Element {
    const { kind, names, problem } = this.state;
    return (
      <div class="filter">
        <form onSubmit={this.add}>
          <label>
            <span class="hidden">Filter by</span>
            <select
              value={kind}
              onChange={(event) =>
                this.setState({
                  kind: (event.target as HTMLSelectElement).value as Kind,
                  names: [],
                  problem: "",
                })
              }
            >
              {KINDS.map((one) => (
                <option value={one}>{one}</option>
              ))}
            </select>
          </label>
          <input
            name="value"
            aria-label={`${kind} to look for`}
            placeholder={HINTS[kind]}
            list="names"
            autocomplete="off"
            spellCheck={false}
            onInput={this.type}
            onFocus={this.type}
          />
          <datalist id="names">
            {names.map((name) => (
              <option value={name} />
            ))}
          </datalist>
          <button type="submit">Filter</button>
        </form>
        {this.chips()}
        <Problem text={problem} />
      </div>
    );
  }
}
