/** The address of a cluster: annal[s]://[TOKEN@]HOST:PORT[,HOST:PORT…][?OPTION=VALUE[&…]] */

import { Trust } from "./secure.js";

const SCHEME = /^annal(s?):\/\//i;
const SHAPE = "annal://HOST:PORT[,HOST:PORT...][?OPTION=VALUE[&...]]";
const WITHHELD =
  "The text is not shown because it may contain a secret. In a password, write / ? & @ as %2F %3F %26 %40";
const NODE = /^(\[[^[\]\s]+\]|[^[\]\s:;/@]+):(\d{1,5})$/;
const GREETING = ["client", "user", "password", "token"];
const OPTIONS = ["timeout_ms", "read_from", "session", "follow", ...GREETING, "token_file", "ca"];

export interface Address {
  nodes: string[];
  /** Of each call. */
  timeoutMs: number;
  readFrom: string;
  /** Reads see own writes and never go back. */
  session: boolean;
  /** Also ask nodes that are not in the address but named by the cluster. */
  follow: boolean;
  /** client, user, password, token */
  greeting: Record<string, string>;
  tokenFile?: string;
  /** Whose certificate a node must show; undefined: connections are not encrypted. */
  trust: Trust | undefined;
}

/** "[::1]:7001" → ["::1", 7001] */
export function splitNode(text: string): [host: string, port: number] {
  const [, host, port] = NODE.exec(text) ?? [];
  if (!host || !port || Number(port) < 1 || Number(port) > 65535) {
    throw new TypeError(`invalid address '${text}': expected HOST:PORT with a port from 1 to 65535`);
  }
  return [host.replace(/^\[|\]$/g, ""), Number(port)];
}

function choice(name: string, value: string, choices: string[]): string {
  if (!choices.includes(value))
    throw new TypeError(`invalid option ${name}=${value}: expected ${choices.join(" or ")}`);
  return value;
}

function setOption(address: Address, name: string, value: string): void {
  if (name === "timeout_ms") {
    if (!/^\d{1,7}$/.test(value) || Number(value) < 1 || Number(value) > 3_600_000) {
      throw new TypeError(`invalid option timeout_ms=${value}: expected a number of milliseconds from 1 to 3600000`);
    }
    address.timeoutMs = Number(value);
  } else if (name === "read_from") {
    address.readFrom = choice(name, value, ["leader", "follower", "any"]);
  } else if (name === "session") {
    address.session = choice(name, value, ["on", "off"]) === "on";
  } else if (name === "follow") {
    address.follow = choice(name, value, ["on", "off"]) === "on";
  } else if (name === "token_file") {
    // Errors show the path, so it must not be a JWT.
    if (/^($|eyJ)/.test(value)) throw new TypeError("token_file must be the path of a file that contains the token");
    address.tokenFile = value;
  } else if (GREETING.includes(name)) {
    address.greeting[name] = value;
  } else {
    throw new TypeError(`unknown option '${name}': the options are ${OPTIONS.join(", ")}`);
  }
}

function decodeCredential(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    throw new TypeError("the credentials in the URL have an invalid percent escape; write % as %25");
  }
}

/** TOKEN, or USER:PASSWORD */
function loginOf(text: string): Record<string, string> {
  const [user = "", password] = text.split(/:(.*)/s, 2).map(decodeCredential);
  if (password !== undefined) return { user, password };
  return user === "" ? {} : { token: user };
}

function isHere(host: string): boolean {
  return /^127(\.\d+){1,3}$/.test(host) || host === "::1" || host === "localhost";
}

/** Returns true if a connection to `node` would send a password or token to another machine without TLS. */
export function exposesSecret({ greeting, tokenFile, trust }: Address, node: string): boolean {
  return !trust && Boolean(greeting.password || greeting.token || tokenFile) && !isHere(splitNode(node)[0]);
}

/** Errors end up in logs, so they never show what stands before an @. */
function withoutLogin(place: string): string {
  return place.includes("@") ? `...${place.slice(place.lastIndexOf("@") + 1)}` : place;
}

const VARIABLE = "ANNAL_URL";
const MISSPELT = [VARIABLE, "ANNAL_URLS", "ANNAL_URI", "ANNAL_ULR", "ANNAL_UR", "ANNALURL"];

/** What ANNAL_URL says. Whoever has set its name with a mistake means another cluster than that of this machine. */
export function urlOfEnvironment(environment: Readonly<Record<string, string | undefined>>): string | undefined {
  const url = environment[VARIABLE];
  const near = Object.keys(environment).find((name) => name !== VARIABLE && MISSPELT.includes(name.toUpperCase()));
  if (!url && near) throw new TypeError(`unknown environment variable ${near}: did you mean ${VARIABLE}?`);
  return url;
}

/** Blanks and quotes around a value are no part of it: files of variables hand them on. */
function bare(text: string): string {
  const trimmed = text.trim();
  return /^(["']).*\1$/s.test(trimmed) ? trimmed.slice(1, -1).trim() : trimmed;
}

/** Returns true if an unescaped character may have moved part of a secret into another part of the URL. */
function isSecretInDoubt(place: string, options = ""): boolean {
  if (options.includes("@") || /(^|&)(password|token)=.*&/s.test(options)) return true;
  const others = options.replace(/(^|&)token_file=[^&=]*(?=&|$)/, "");
  // A mistyped separator puts the secret into an address or another option.
  if (/(password|token)=/.test(place) || /[^&](password|token)|(password|token)(?!=)/.test(others)) return true;
  // Without an @, the text may be credentials whose host is missing.
  const hosts = /^annals:\/\/([^@]*?)\/*$/i.exec(place)?.[1];
  return hosts?.split(",").some((node) => !NODE.test(node.trim())) ?? false;
}

/** Parses a cluster URL. Throws a TypeError, whose message never contains a password or token. */
export function parseAddress(url: string): Address {
  const [place = "", options] = bare(url).split(/\?(.*)/s, 2);
  try {
    return parseParts(place, options);
  } catch (error) {
    if (!isSecretInDoubt(place, options)) throw error;
    throw new TypeError(`the URL is invalid: expected ${SHAPE}. ${WITHHELD}`);
  }
}

function parseParts(place: string, options: string | undefined): Address {
  const scheme = SCHEME.exec(place);
  if (!scheme) {
    throw new TypeError(`'${withoutLogin(place)}' is not a cluster URL: expected ${SHAPE}, or annals:// for TLS`);
  }
  const [, login = "", hosts = ""] = /^(?:(.*)@)?(.*?)\/*$/s.exec(place.slice(scheme[0].length)) ?? [];
  const nodes = [...new Set(hosts.split(",").map((node) => node.trim()))];
  const elsewhere = nodes.map(splitNode).some(([host]) => !isHere(host));
  // One forgotten letter must not send a secret for all to read.
  if (login && !scheme[1] && elsewhere) {
    throw new TypeError("credentials require an encrypted connection; start the URL with annals://");
  }
  const address: Address = {
    nodes,
    timeoutMs: 5000,
    readFrom: "leader",
    session: true,
    follow: true,
    greeting: loginOf(login),
    trust: undefined,
  };
  let ca = "";
  for (const [name, value] of new URLSearchParams(options ?? "")) {
    if (name === "ca") ca = value;
    else setOption(address, name, value);
  }
  if (scheme[1]) address.trust = new Trust(ca);
  else if (ca) throw new TypeError("the 'ca' option requires an encrypted connection; start the URL with annals://");
  checkCredentials(address);
  return address;
}

function checkCredentials(address: Address): void {
  const { user, password, token } = address.greeting;
  if (address.tokenFile && (user || password || token))
    throw new TypeError("token_file cannot be combined with a user, password or token");
  if (address.nodes.some((node) => exposesSecret(address, node))) {
    throw new TypeError("credentials require an encrypted connection; start the URL with annals://");
  }
}
