/** The methods of docs/reference/protocol.md over HTTP: the names are the same. */
import { isRecord, parseJson, writeJson } from "./json";

/** An event as the node gives it. Data that is not JSON comes as base64. */
export interface StoredEvent {
  position: number;
  version: number;
  created: unknown; // nanoseconds since 1970, more digits than a number holds
  id: string;
  stream: string;
  type: string;
  data?: unknown;
  data_base64?: string;
  metadata?: unknown;
  metadata_base64?: string;
  tags: string[];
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
  erased?: number[]; // positions, with `marks`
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
  updated: unknown;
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
  role: string;
  leader: string | null;
  last_event: number;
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

const AUTHENTICATION = { "Annal-Cookie-Key": cookieKey() };

function refusal(response: Response, text: string): Refused {
  const answer = text === "" ? null : parseJson(text);
  const fields = isRecord(answer) ? answer : {};
  return new Refused(String(fields.code ?? response.status), String(fields.message ?? response.statusText), fields);
}

async function post(path: string, params: object): Promise<string> {
  const response = await fetch(path, {
    method: "POST",
    headers: { ...AUTHENTICATION, "Content-Type": "application/json" },
    body: writeJson(params),
  }).catch(() => {
    throw new Refused("UNREACHABLE", "This node is not responding. The page resumes when it does.", {});
  });
  const text = await response.text();
  if (response.ok) return text;
  throw refusal(response, text);
}

export async function call<T>(method: string, params: object = {}): Promise<T> {
  const text = await callText(method, params);
  return (text === "" ? null : parseJson(text)) as T;
}

/** Like `call`, but returns the response without parsing it. */
export async function callText(method: string, params: object): Promise<string> {
  try {
    return await post(`v1/${method}`, params);
  } catch (error) {
    if ((error as Refused).code === "UNAUTHENTICATED") window.dispatchEvent(new Event(NO_LOGIN));
    throw error;
  }
}

/** What /metrics tells of the node, by name, labels included. */
export async function figures(): Promise<Record<string, number>> {
  const response = await fetch("metrics", { headers: AUTHENTICATION }).catch(() => null);
  if (!response?.ok) return {};
  const lines = (await response.text()).split("\n").filter((line) => line !== "" && !line.startsWith("#"));
  return Object.fromEntries(
    lines.map((line) => {
      const end = line.lastIndexOf(" ");
      return [line.slice(0, end), Number(line.slice(end + 1))];
    }),
  );
}

/** The node answers with a cookie, which goes with all that this page asks. An empty token takes it away. */
export async function logIn(credentials: { token: string } | { user: string; password: string }): Promise<void> {
  await post("login", credentials);
}

const AGAIN_MS = 1000;
const LOST = "Connection lost: reconnecting";

// Not with the flag `m`, for which a line ends at characters that stand in the text of events, too.
const ID = /(?:^|\n)id: ([^\n]*)/;
const DATA = /(?:^|\n)data: ([^\n]*)/;
const OTHER = /(?:^|\n)event: /;

/**
 * Follows a query, and goes on where a connection broke. `got` is called with the texts of the events that have come
 * together: a browser's EventSource tells them one by one, and stands still where thousands come in a second.
 * `state` is called with "" while events come, else with what is wrong.
 */
export function follow(
  query: QueryItem[],
  got: (events: string[]) => void,
  state: (problem: string) => void,
): () => void {
  const ended = new AbortController();
  let after = "end";

  const listen = async (): Promise<void> => {
    const search = new URLSearchParams({ after });
    if (query.length > 0) search.set("query", JSON.stringify(query));
    const response = await fetch(`v1/subscribe?${search}`, { headers: AUTHENTICATION, signal: ended.signal });
    if (response.status === 401) window.dispatchEvent(new Event(NO_LOGIN));
    if (!response.ok) throw refusal(response, await response.text());
    const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
    if (!reader) return;
    state("");
    for (let rest = "", next = await reader.read(); !next.done; next = await reader.read()) {
      const parts = (rest + next.value).split("\n\n");
      rest = parts.pop() ?? "";
      for (const part of parts) after = ID.exec(part)?.[1] ?? after;
      got(parts.flatMap((part) => (OTHER.test(part) ? [] : (DATA.exec(part)?.slice(1) ?? []))));
    }
  };
  const keepListening = async (): Promise<void> => {
    while (!ended.signal.aborted) {
      const error = await listen().catch((error) => error);
      if (!ended.signal.aborted) state(error instanceof Refused ? error.message : LOST);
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
