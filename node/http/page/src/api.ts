/** The methods of docs/reference/protocol.md over HTTP: the names are the same. */
import { parseResponse } from "./json";

/** An event. `data` and `metadata` hold the stored JSON as text; other bytes come as base64. */
export interface StoredEvent {
  position: number;
  version: number;
  created: number; // nanoseconds since 1970
  id: string;
  stream: string;
  type: string;
  data?: string;
  data_base64?: string;
  metadata?: string;
  metadata_base64?: string;
  tags: string[];
  erased?: boolean;
}

export interface QueryItem {
  types?: string[];
  tags?: string[];
  categories?: string[];
  streams?: string[];
  stream_prefix?: string;
}

export interface Page {
  events: StoredEvent[];
  erased?: number[] | undefined; // positions, with `marks`
  next: number;
  end: boolean;
  head: number;
  last_event: number;
  narrowed?: boolean;
}

export interface Checkpoint {
  consumer: string;
  position: number;
  epoch: number;
  updated: number;
}

export interface Member {
  id: number;
  address: string;
  client_address: string;
  role: string;
  state: string;
  stalled?: string; // why it makes no progress
  lag?: number | null;
  last_contact_ms?: number | null;
  // With `figures`: what the member says itself. null: it does not answer, or is of a version that does not tell it.
  version?: string | null;
  disk_free_bytes?: number | null;
  disk_size_bytes?: number | null;
  last_backup_ms?: number | null; // 0: it has made none
  append_events?: number | null; // this and the next two count since the member started
  read_events?: number | null;
  subscription_events?: number | null;
}

export interface ClusterStatus {
  cluster: string;
  leader_id: number | null;
  nodes: Member[];
  head: number;
}

export interface Hello {
  version: string;
  cluster: string;
  node_id: number;
}

export interface Ping {
  time: number;
  head: number;
  last_event: number;
  leader: string | null;
  cluster_id?: string | null;
  stalled?: string;
  corrupt?: boolean;
}

/** A deletion, truncation or erasure, and its position in the log. */
export interface Change {
  position: number;
  life: { what: string; stream?: string; before?: number; positions?: number[] };
}

export class Refused extends Error {
  constructor(
    readonly code: string,
    message: string,
    readonly fields: Record<string, unknown>,
  ) {
    super(message);
  }
}

export function hasCode(error: unknown, ...codes: string[]): boolean {
  return error instanceof Refused && codes.includes(error.code);
}

/** Told to the window when the cluster wants a login first. */
export const NO_LOGIN = "annal-no-login";

const COOKIE_KEY = "annal-cookie-key";

/**
 * Returns the key without which the login cookie is useless. Browsers send cookies to every port of a host, but only this
 * origin can read its local storage.
 */
function cookieKey(): string {
  const fresh = crypto.getRandomValues(new Uint32Array(8)).join("-");
  try {
    if (localStorage.getItem(COOKIE_KEY) === null) localStorage.setItem(COOKIE_KEY, fresh);
    return localStorage.getItem(COOKIE_KEY) ?? fresh;
  } catch {
    return fresh; // Storage is blocked, so the login lasts until the page is reloaded.
  }
}

const HEADERS = { "Annal-Cookie-Key": cookieKey(), "Content-Type": "application/json" };

function refusal(response: Response, text: string): Refused {
  const isJson = text.startsWith("{"); // a proxy's error is not
  const fields = isJson ? JSON.parse(text) : {};
  const message = fields.message ?? `The request failed with status ${response.status}.`;
  if (response.status === 401 && !response.url.endsWith("/login")) window.dispatchEvent(new Event(NO_LOGIN));
  return new Refused(fields.code ?? String(response.status), message, fields);
}

/** Sends a request, and passes on the response's text until `take` returns true. Fails if the node is silent for `patienceMs`. */
async function receive(
  path: string,
  init: RequestInit,
  patienceMs: number,
  take: (text: string) => unknown,
): Promise<void> {
  const silence = new AbortController();
  const signal = AbortSignal.any([silence.signal, ...(init.signal ? [init.signal] : [])]);
  const patiently = async <T>(step: Promise<T>): Promise<T> => {
    const timer = window.setTimeout(() => silence.abort(), patienceMs);
    try {
      return await step;
    } catch {
      throw new Refused("UNREACHABLE", "This node is not responding.", {});
    } finally {
      window.clearTimeout(timer);
    }
  };
  const response = await patiently(fetch(path, { ...init, headers: HEADERS, signal }));
  if (!response.ok) throw refusal(response, await patiently(response.text()));
  const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
  if (!reader) return;
  for (let next = await patiently(reader.read()); !next.done; next = await patiently(reader.read()))
    if (take(next.value) === true) return reader.cancel();
}

/** The node may use all of a request's timeout, and the response takes a moment more. */
const TRANSIT_MS = 2000;
const READ_MS = 6000;
const WRITE_MS = 30_000;

/**
 * A browser has six HTTP/1.1 connections to a node, and a request that waited for one would be taken for silence. So
 * requests wait here, which leaves connections for `probe` and `follow`.
 */
const RUNNING_MAX = 4;
const waiting: { start: () => void; fail: (error: unknown) => void }[] = [];
let running = 0;

/** Sends a request once a connection is free. If the node is silent, the waiting requests fail too. */
async function queued<T>(send: () => Promise<T>): Promise<T> {
  if (running < RUNNING_MAX) running++;
  else await new Promise<void>((start, fail) => waiting.push({ start, fail }));
  try {
    return await send();
  } catch (error) {
    if (hasCode(error, "UNREACHABLE")) for (const { fail } of waiting.splice(0)) fail(error);
    throw error;
  } finally {
    if (waiting.length > 0) waiting.shift()?.start();
    else running--;
  }
}

async function request(path: string, init: RequestInit, timeoutMs: number): Promise<string> {
  const parts: string[] = [];
  await receive(path, init, timeoutMs + TRANSIT_MS, (text) => parts.push(text));
  return parts.join("");
}

function post(params: object): RequestInit {
  return { method: "POST", body: JSON.stringify(params) };
}

export async function call<T>(method: string, params: object = {}): Promise<T> {
  return parseResponse((await callText(method, params)) || "null") as T;
}

/** These methods read the node's own data, so that they work without a quorum. `Freshness` warns if it may be stale. */
const LOCAL_READ =
  /^(read_\w+|position_at|stream_info|erasure_\w+|(stream|category|type|checkpoint|timer)_list|(checkpoint|snapshot|retention)_get)$/;

/** For requests that the node responds to from memory, and that show whether it is alive. */
export const PROMPTLY = { timeout_ms: 2000 };

/** Like `call`, but returns the response without parsing it. */
export function callText(method: string, params: object): Promise<string> {
  const all: { timeout_ms?: number; consistency?: unknown } = LOCAL_READ.test(method)
    ? { consistency: "local", timeout_ms: READ_MS, ...params }
    : params;
  return queued(() => request(`v1/${method}`, post(all), all.timeout_ms ?? WRITE_MS));
}

/** Pings the node without waiting for other requests. */
export async function probe(): Promise<Ping> {
  return JSON.parse(await request("v1/ping", post(PROMPTLY), PROMPTLY.timeout_ms));
}

/** Returns the events of a response, each with its `erased` flag. */
export function marked({ events, erased }: Pick<Page, "events" | "erased">): StoredEvent[] {
  return events.map((event) => ({ ...event, erased: erased?.includes(event.position) }));
}

/** Returns the event, with the log's head when it was read. */
export async function readEvent(params: object): Promise<StoredEvent & { head: number }> {
  const { event, erased, head } = await call<{ event: StoredEvent; erased?: number[]; head: number }>(
    "read_event",
    params,
  );
  return { ...(marked({ events: [event], erased })[0] as StoredEvent), head };
}

/** Returns the node's metrics by name, labels included, or null if they are unavailable. */
export async function figures(): Promise<Record<string, number> | null> {
  const text = await queued(() => request("metrics", {}, PROMPTLY.timeout_ms)).catch(() => null);
  if (text === null) return null;
  const lines = text.split("\n").filter((line) => line !== "" && !line.startsWith("#"));
  return Object.fromEntries(
    lines.map((line) => {
      const end = line.lastIndexOf(" ");
      return [line.slice(0, end), Number(line.slice(end + 1))];
    }),
  );
}

/** The node answers with a cookie, which goes with all that this page asks. An empty token takes it away. */
export async function logIn(credentials: { token: string } | { user: string; password: string }): Promise<void> {
  await request("login", post(credentials), WRITE_MS);
}

const AGAIN_MS = 1000;
const LOST = "Connection lost: reconnecting";
/** An idle subscription gets a comment line every 15 seconds. */
const IDLE_MS = 35_000;

// Not with the flag `m`, for which a line ends at characters that stand in the text of events, too.
const ID = /(?:^|\n)id: ([^\n]*)/;
const DATA = /(?:^|\n)data: ([^\n]*)/;
const KIND = /(?:^|\n)event: ([^\n]*)/;

/** The notifications of a subscription that arrived together. */
interface Batch {
  events: string[]; // as JSON
  changes: Change[];
  after: string; // where to resume
  isCaughtUp: boolean;
}

/** Passes on a subscription's notifications until `take` returns true. */
function subscribe(
  query: QueryItem[],
  after: string,
  init: RequestInit,
  patienceMs: number,
  take: (batch: Batch) => unknown,
): Promise<void> {
  const search = new URLSearchParams({ after, life: "true", marks: "true", partial: "true", consistency: "local" });
  if (query.length > 0) search.set("query", JSON.stringify(query));
  let rest = "";
  return receive(`v1/subscribe?${search}`, init, patienceMs, (text) => {
    const parts = (rest + text).split("\n\n");
    const batch: Batch = { events: [], changes: [], after, isCaughtUp: false };
    rest = parts.pop() ?? "";
    for (const part of parts) {
      const [kind, data] = [KIND.exec(part)?.[1], DATA.exec(part)?.[1]];
      after = batch.after = ID.exec(part)?.[1] ?? after;
      if (data && kind === undefined) batch.events.push(data);
      if (data && kind === "life") batch.changes.push(JSON.parse(data));
      if (kind === "caught_up") batch.isCaughtUp = true;
    }
    return take(batch);
  });
}

/** Returns the changes after a position to the streams that a query could match, or null if the node ends the list early. */
export async function changesAfter(position: number, query: QueryItem[]): Promise<Change[] | null> {
  // Lifecycle notifications disregard types, so an unused type leaves out only the events.
  const noEvents = (query.length > 0 ? query : [{}]).map((item) => ({ ...item, types: ["annal.None"] }));
  const changes: Change[][] = [];
  let isComplete = false;
  await queued(() =>
    subscribe(noEvents, String(position), {}, READ_MS + TRANSIT_MS, (batch) => {
      changes.push(batch.changes);
      isComplete = batch.isCaughtUp;
      return isComplete;
    }),
  );
  return isComplete ? changes.flat() : null;
}

export interface Listener {
  /** Gets the JSON of the events that arrived together. EventSource reports them singly, and stalls at high rates. */
  events: (events: string[]) => void;
  change: (change: Change) => void;
  /** Gets "" while the subscription works, and otherwise what is wrong. */
  state: (problem: string) => void;
}

/** Follows the new events of a query, and resumes after a disconnection. Returns a function that stops. */
export function follow(query: QueryItem[], listener: Listener): () => void {
  const ended = new AbortController();
  let after = "end";

  const listen = (): Promise<void> => {
    let isOpen = false;
    return subscribe(query, after, { signal: ended.signal }, IDLE_MS, (batch) => {
      if (!isOpen) listener.state("");
      [isOpen, after] = [true, batch.after];
      listener.events(batch.events);
      batch.changes.forEach(listener.change);
    });
  };
  const keepListening = async (): Promise<void> => {
    while (!ended.signal.aborted) {
      const error = await listen().catch((error) => error);
      if (!ended.signal.aborted) listener.state(error?.message ?? LOST);
      if (hasCode(error, "ACCESS_DENIED")) return; // the audit log would record every repetition
      await new Promise((resolve) => window.setTimeout(resolve, AGAIN_MS));
    }
  };
  keepListening();
  return () => ended.abort();
}

/** An event's id: ordered by time, which keeps the store's index small. */
export function newId(): string {
  const bytes = crypto.getRandomValues(new Uint8Array(16));
  const now = Date.now().toString(16).padStart(12, "0");
  const rest = [...bytes].map((byte) => byte.toString(16).padStart(2, "0")).join("");
  const variant = (8 + (Number.parseInt(rest.charAt(3), 16) % 4)).toString(16);
  return `${now.slice(0, 8)}-${now.slice(8)}-7${rest.slice(0, 3)}-${variant}${rest.slice(4, 7)}-${rest.slice(7, 19)}`;
}
