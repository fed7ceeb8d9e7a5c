/** Appends one event, and shows the same call in each language. */
import { Component, h } from "preact";
import { call, newId } from "./api";
import { parseJson, writeJson } from "./json";
import { address } from "./route";

interface Draft {
  stream: string;
  type: string;
  data: string;
  tags: string;
  expect: "any" | "no_stream" | "stream_exists";
}

interface State {
  draft: Draft;
  language: string;
  result: { position: number; version: number } | null;
  problem: string;
}

function tagsOf(draft: Draft): string[] {
  return draft.tags.split(/\s+/).filter((tag) => tag !== "");
}

/** On one line, as it was typed when it is no JSON yet. */
function compact(text: string): string {
  try {
    return writeJson(parseJson(text)).replace(/\n\s*/g, " ");
  } catch {
    return text.replace(/\s+/g, " ");
  }
}

function shell(text: string): string {
  return /^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}

/** Of an encrypted cluster the page knows neither a token nor the certificate: they are named, and a line says who prints them. */
const ENCRYPTED = location.protocol === "https:";
const PORT = location.port || "443";
const CURL = ENCRYPTED
  ? `curl --cacert annal.pem --connect-to annal.cluster:${PORT}:${location.hostname}:${PORT} \\\n` +
    `  https://annal.cluster:${PORT}/v1/append -H "Authorization: Bearer $TOKEN"`
  : `curl ${location.origin}/v1/append`;
const TOOL = ENCRYPTED ? "annal" : `annal --url annal://${location.host}`;
const ADDRESS = ENCRYPTED ? "" : JSON.stringify(`annal://${location.host}`); // else ANNAL_URL

const CALLS: Record<string, (draft: Draft) => string> = {
  curl: (draft) => {
    const data = compact(draft.data);
    const event = `{"type": ${JSON.stringify(draft.type)}${data && `, "data": ${data}`}, "tags": ${JSON.stringify(tagsOf(draft))}}`;
    const body = `{"stream": ${JSON.stringify(draft.stream)}, "expected_version": "${draft.expect}", "events": [${event}]}`;
    return `${CURL} -H 'Content-Type: application/json' \\\n  -d ${shell(body)}`;
  },
  annal: (draft) =>
    [
      `${TOOL} append ${shell(draft.stream)} --type ${shell(draft.type)}`,
      `--data ${shell(compact(draft.data))}`,
      ...tagsOf(draft).map((tag) => `--tag ${shell(tag)}`),
      `--expect ${draft.expect}`,
    ].join(" \\\n  "),
  Python: (draft) =>
    `import json, annal\nfrom annal import new\n\nstore = annal.connect(${ADDRESS})\n` +
    `data = ${compact(draft.data) ? `json.loads(${JSON.stringify(compact(draft.data))})` : "None"}\n` +
    `store.append(new(${JSON.stringify(draft.stream)}, ${JSON.stringify(draft.type)}, data, tags=${JSON.stringify(tagsOf(draft))}), expect="${draft.expect}")`,
  TypeScript: (draft) =>
    `import { connect } from "@annal/client";\n\nconst store = connect(${ADDRESS});\n` +
    `const event = { stream: ${JSON.stringify(draft.stream)}, type: ${JSON.stringify(draft.type)}, data: ${compact(draft.data) || "null"}, tags: ${JSON.stringify(tagsOf(draft))} };\n` +
    `await store.append(event, { expect: "${draft.expect}" });`,
  C: (draft) =>
    `const char *const tags[] = {${[...tagsOf(draft).map((tag) => JSON.stringify(tag)), "NULL"].join(", ")}};\n` +
    `struct annal_new_event event = {.type = ${JSON.stringify(draft.type)},\n` +
    `\t.data = annal_text(${JSON.stringify(compact(draft.data))}), .tags = tags, .tags_count = ${tagsOf(draft).length}};\n` +
    `annal_append_stream(client, ${JSON.stringify(draft.stream)}, (struct annal_expect){ANNAL_EXPECT_${draft.expect.toUpperCase()}}, &event, 1, NULL);`,
};

export class Append extends Component<{ search: URLSearchParams }, State> {
  override state: State = {
    draft: {
      stream: this.props.search.get("stream") ?? "Order-1",
      type: this.props.search.get("type") ?? "OrderPlaced",
      data: '{"total": 12}',
      tags: this.props.search.get("tag") ?? "",
      expect: "any",
    },
    language: "curl",
    result: null,
    problem: "",
  };
  private id = ""; // the same for each attempt with this draft, so that it happens once

  /** A login is asked for before somebody has filled in the form. */
  override componentDidMount(): void {
    if (ENCRYPTED) call("stream_info", { stream: this.state.draft.stream }).catch(() => undefined);
  }

  private edit = (event: Event): void => {
    const field = event.target as HTMLInputElement;
    this.id = "";
    this.setState({
      draft: { ...this.state.draft, [field.name]: field.value },
      result: null,
      problem: "",
    });
  };

  private append = async (event: Event): Promise<void> => {
    event.preventDefault();
    const { draft } = this.state;
    try {
      if (draft.data.trim() !== "") JSON.parse(draft.data);
    } catch (error) {
      this.setState({
        problem: `The data is not valid JSON: ${(error as Error).message}`,
      });
      return;
    }
    this.id ||= newId();
    const data = draft.data.trim() === "" ? {} : { data: parseJson(draft.data) };
    const one = { id: this.id, type: draft.type, tags: tagsOf(draft), ...data };
    const parameters = {
      stream: draft.stream,
      expected_version: draft.expect,
      events: [one],
    };
    try {
      const result = await call<{ position: number; version: number }>("append", parameters);
      this.id = "";
      this.setState({ result, problem: "" });
    } catch (error) {
      this.setState({ result: null, problem: (error as Error).message });
    }
  };

  private field(name: keyof Draft, label: string, hint: string): JSX.Element {
    return (
      <label>
        {label} <span class="dim">{hint}</span>
        <input name={name} value={this.state.draft[name]} onInput={this.edit} spellCheck={false} autocomplete="off" />
      </label>
    );
  }

  private sameCall(): JSX.Element {
    const { draft, language } = this.state;
    return (
      <section>
        <h2>Equivalent code</h2>
        <div class="tabs">
          {Object.keys(CALLS).map((name) => (
            <button type="button" aria-pressed={name === language} onClick={() => this.setState({ language: name })}>
              {name}
            </button>
          ))}
        </div>
        <pre class="code">{CALLS[language]?.(draft)}</pre>
        {ENCRYPTED && (
          <p class="dim">
            On a node, <code>annald --print-connection</code> prints the value for ANNAL_URL, with a token;{" "}
            <code>openssl x509 -in cluster.key -out annal.pem</code> extracts the certificate from the cluster key.
          </p>
        )}
      </section>
    );
  }

  override render(): JSX.Element {
    const { draft, result, problem } = this.state;
    return (
      <div class="append">
        <form onSubmit={this.append}>
          <h1>Append an event</h1>
          {this.field("stream", "Stream", "the entity, such as Order-42")}
          {this.field("type", "Type", "what happened, such as OrderPaid")}
          <label>
            Data <span class="dim">JSON</span>
            <textarea class="mono" name="data" rows={5} value={draft.data} onInput={this.edit} spellCheck={false} />
          </label>
          {this.field("tags", "Tags", "separated by spaces, such as customer:7")}
          <label>
            The stream
            <select name="expect" value={draft.expect} onChange={this.edit}>
              <option value="any">may exist</option>
              <option value="no_stream">must be new</option>
              <option value="stream_exists">must exist</option>
            </select>
          </label>
          <button type="submit" class="main">
            Append
          </button>
          <p role="status">
            {problem && <span class="problem">{problem}</span>}
            {result && (
              <span class="good">
                Stored at <a href={address("event", { position: result.position })}>position {result.position}</a>,
                version {result.version} of the stream
              </span>
            )}
          </p>
        </form>
        {this.sameCall()}
      </div>
    );
  }
}
