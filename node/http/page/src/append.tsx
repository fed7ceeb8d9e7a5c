/** Appends one event, and shows the same call in each language. */
import { Component, h } from "preact";
import { call, hasCode, newId } from "./api";
import { Copy } from "./copy";
import { address } from "./route";
import { Plain } from "./text";

interface Draft {
  stream: string;
  type: string;
  data: string;
  metadata: string;
  tags: string;
  expect: "any" | "no_stream" | "stream_exists" | "version";
  version: string; // if `expect` is "version"
}

interface Stored {
  position: number;
  version: number;
  duplicate: boolean;
}

interface State {
  draft: Draft;
  language: string;
  result: Stored | null;
  problem: string;
  isWaiting: boolean;
}

function tagsOf(draft: Draft): string[] {
  return draft.tags.split(/\s+/).filter((tag) => tag !== "");
}

/** Returns the expected version as JSON, which is also valid Python and TypeScript. */
function expectedOf({ expect, version }: Draft): string {
  return expect === "version" ? version.trim().replace(/^0+(?=\d)/, "") || "VERSION" : `"${expect}"`;
}

/** Returns the text's bytes in base64, so that they are stored as typed. Throws if the text is not empty or JSON. */
function payloadOf(name: string, text: string): string {
  try {
    if (text !== "") JSON.parse(text);
  } catch (error) {
    throw new Error(`The ${name} is not valid JSON: ${(error as Error).message}`);
  }
  return btoa(Array.from(new TextEncoder().encode(text), (byte) => String.fromCharCode(byte)).join(""));
}

/** Returns the parameters of `append`. Throws if the draft is invalid. */
function parametersOf(draft: Draft, id: string): object {
  const isExact = draft.expect === "version";
  if (isExact && !/^\d+$/.test(expectedOf(draft))) throw new Error("The expected version must be a whole number.");
  const contents = {
    data_base64: payloadOf("data", draft.data.trim()),
    metadata_base64: payloadOf("metadata", draft.metadata.trim()),
  };
  return {
    stream: draft.stream,
    expected_version: isExact ? Number(draft.version) : draft.expect,
    events: [{ id, type: draft.type, tags: tagsOf(draft), ...contents }],
  };
}

/** Returns `format(metadata)`, or "" if the draft has no metadata. */
function withMetadata(draft: Draft, format: (json: string) => string): string {
  return draft.metadata.trim() === "" ? "" : format(draft.metadata.trim());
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
    const data = draft.data.trim();
    const metadata = withMetadata(draft, (json) => `, "metadata": ${json}`);
    const event = `{"type": ${JSON.stringify(draft.type)}${data && `, "data": ${data}`}${metadata}, "tags": ${JSON.stringify(tagsOf(draft))}}`;
    const body = `{"stream": ${JSON.stringify(draft.stream)}, "expected_version": ${expectedOf(draft)}, "events": [${event}]}`;
    return `${CURL} -H 'Content-Type: application/json' \\\n  -d ${shell(body)}`;
  },
  annal: (draft) =>
    [
      `${TOOL} append ${shell(draft.stream)} --type ${shell(draft.type)}`,
      `--data ${shell(draft.data.trim())}`,
      withMetadata(draft, (json) => `--metadata ${shell(json)}`),
      ...tagsOf(draft).map((tag) => `--tag ${shell(tag)}`),
      `--expect ${shell(draft.expect === "version" ? expectedOf(draft) : draft.expect)}`,
    ]
      .filter((line) => line !== "")
      .join(" \\\n  "),
  Python: (draft) =>
    `import json, annal\nfrom annal import new\n\nstore = annal.connect(${ADDRESS})\n` +
    `data = ${draft.data.trim() ? `json.loads(${JSON.stringify(draft.data.trim())})` : "None"}\n` +
    withMetadata(draft, (json) => `metadata = json.loads(${JSON.stringify(json)})\n`) +
    `store.append(new(${JSON.stringify(draft.stream)}, ${JSON.stringify(draft.type)}, data, tags=${JSON.stringify(tagsOf(draft))}${withMetadata(draft, () => ", metadata=metadata")}), expect=${expectedOf(draft)})`,
  TypeScript: (draft) =>
    `import { connect } from "@annal/client";\n\nconst store = connect(${ADDRESS});\n` +
    `const event = { stream: ${JSON.stringify(draft.stream)}, type: ${JSON.stringify(draft.type)}, data: ${draft.data.trim() || "null"}${withMetadata(draft, (json) => `, metadata: ${json}`)}, tags: ${JSON.stringify(tagsOf(draft))} };\n` +
    `await store.append(event, { expect: ${expectedOf(draft)} });`,
  C: (draft) =>
    `const char *const tags[] = {${[...tagsOf(draft).map((tag) => JSON.stringify(tag)), "NULL"].join(", ")}};\n` +
    `struct annal_new_event event = {.type = ${JSON.stringify(draft.type)},\n` +
    withMetadata(draft, (json) => `\t.metadata = annal_text(${JSON.stringify(json)}),\n`) +
    `\t.data = annal_text(${JSON.stringify(draft.data.trim())}), .tags = tags, .tags_count = ${tagsOf(draft).length}};\n` +
    `annal_append_stream(client, ${JSON.stringify(draft.stream)}, (struct annal_expect){ANNAL_EXPECT_${draft.expect.toUpperCase()}${draft.expect === "version" ? `, ${expectedOf(draft)}` : ""}}, &event, 1, NULL);`,
};

/** Returns the 64-bit FNV-1a hash, so that the browser stores no event's data. */
function checksumOf(text: string): bigint {
  let hash = 0xcbf29ce484222325n;
  for (let at = 0; at < text.length; at++)
    hash = BigInt.asUintN(64, (hash ^ BigInt(text.charCodeAt(at))) * 0x100000001b3n);
  return hash;
}

export class Append extends Component<{ key: string; search: URLSearchParams }, State> {
  override state: State = {
    draft: {
      stream: this.props.search.get("stream") ?? "Order-1",
      type: this.props.search.get("type") ?? "OrderPlaced",
      data: '{"total": 12}',
      tags: this.props.search.get("tag") ?? "",
      metadata: "",
      expect: "any",
      version: "",
    },
    language: "curl",
    result: null,
    problem: "",
    isWaiting: false,
  };
  private id = ""; // changes only with the draft, so that a repeated append stores nothing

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
    // The ID outlives the form and a reload until somebody has seen the result, so entering the draft again is safe.
    const key = `unconfirmed ${checksumOf(JSON.stringify(this.state.draft))}`;
    this.id ||= sessionStorage.getItem(key) ?? newId();
    sessionStorage.setItem(key, this.id);
    this.setState({ result: null, problem: "", isWaiting: true });
    try {
      const parameters = parametersOf(this.state.draft, this.id);
      const result = await call<Stored>("append", parameters);
      if (this.base?.isConnected) sessionStorage.removeItem(key);
      this.setState({ result, problem: "", isWaiting: false });
    } catch (error) {
      const isUnknown = hasCode(error, "UNREACHABLE", "TIMEOUT");
      const advice = isUnknown ? " (The event may have been stored. Appending it again is safe.)" : "";
      const problem = (error as Error).message.replace(
        /^(?:events\[0\]\.)?(stream|type|tag|data|metadata)(?:s\[\d+\])? /,
        "The $1 ",
      );
      this.setState({ result: null, problem: problem + advice, isWaiting: false });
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

  private jsonArea(name: "data" | "metadata", label: string, hint: string, rows: number): JSX.Element {
    return (
      <label>
        {label} <span class="dim">{hint}</span>
        <textarea
          class="mono"
          name={name}
          rows={rows}
          value={this.state.draft[name]}
          onInput={this.edit}
          spellCheck={false}
        />
      </label>
    );
  }

  private sameCall(): JSX.Element {
    const { draft, language } = this.state;
    const code = CALLS[language]?.(draft) ?? "";
    return (
      <section>
        <div class="title">
          <h2>Equivalent code</h2>
          <Copy what="code" text={code} />
        </div>
        <div class="tabs">
          {Object.keys(CALLS).map((name) => (
            <button type="button" aria-pressed={name === language} onClick={() => this.setState({ language: name })}>
              {name}
            </button>
          ))}
        </div>
        <pre class="code">{code}</pre>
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
    const { draft, result, problem, isWaiting } = this.state;
    return (
      <div class="append">
        <form onSubmit={this.append}>
          <h1>Append an event</h1>
          {this.field("stream", "Stream", "the entity, such as Order-42")}
          {this.field("type", "Type", "what happened, such as OrderPaid")}
          {this.jsonArea("data", "Data", "JSON", 4)}
          {this.jsonArea("metadata", "Metadata", "JSON, optional", 2)}
          {this.field("tags", "Tags", "separated by spaces, such as customer:7")}
          <label>
            Expected version
            <select name="expect" value={draft.expect} onChange={this.edit}>
              <option value="any">any</option>
              <option value="no_stream">the stream must be new</option>
              <option value="stream_exists">the stream must exist</option>
              <option value="version">an exact version</option>
            </select>
          </label>
          {draft.expect === "version" &&
            this.field("version", "Version", "of the stream's last event; 0 for a new stream")}
          <div class="submit">
            <button type="submit" class="main">
              Append
            </button>
            <p role="status">
              {isWaiting && <span class="dim">Appending…</span>}
              {problem && (
                <span class="problem">
                  <Plain text={problem} />
                </span>
              )}
              {result && (
                <span class="good">
                  {result.duplicate ? "Already stored" : "Stored"} at{" "}
                  <a href={address("event", { position: result.position })}>position {result.position}</a>, version{" "}
                  {result.version} of the stream{result.duplicate && ". Change the form to append another event."}
                </span>
              )}
            </p>
          </div>
        </form>
        {this.sameCall()}
      </div>
    );
  }
}
