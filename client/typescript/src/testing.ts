/** Helpers for tests: a temporary store from startNode(), decisions without one from given(), and early timers. */

import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { accessSync, closeSync, constants, openSync } from "node:fs";
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { type AddressInfo, createConnection, createServer } from "node:net";
import { tmpdir } from "node:os";
import { delimiter, join } from "node:path";
import { type Client, connect } from "./client.js";
import { now, sleep } from "./clock.js";
import { metadataOf } from "./consumers/outputs.js";
import { AnnalError, NotFound, Unavailable } from "./errors.js";
import type { StoredEvent } from "./events.js";
import { idFromName } from "./ids.js";
import { runContainer } from "./test-container.js";
import { changedStreams, checkCategory, DUE, exists, SET, secondOf, TAG, textOf } from "./timers.js";
import type { Time } from "./times.js";

export { type Given, given } from "./given.js";

const START_MS = 60_000;
const POLL_MS = 10;
const NOT_STARTED = "annald did not start";
const UNREACHABLE =
  "annald's container runs, but its port is unreachable from here. The engine must publish ports on this machine; " +
  "if the test itself runs in a container, install annald in that image instead of setting ANNAL_IMAGE";

/** Looks in ANNAL_BIN_DIR, or else in the PATH. */
function findProgram(name: string): string | undefined {
  for (const folder of (process.env.ANNAL_BIN_DIR ?? process.env.PATH ?? "").split(delimiter)) {
    const path = join(folder, name);
    try {
      accessSync(path, constants.X_OK);
      return path;
    } catch {
      // perhaps in the next one
    }
  }
  return undefined;
}

/**
 * Leaves a free port in TIME_WAIT. For a minute, the system assigns it to nobody else, but annald can bind it.
 * @internal
 */
export async function reserveAddress(): Promise<string> {
  await using server = createServer((socket) => socket.destroy()); // The side that closes first enters TIME_WAIT.
  await once(server.listen({ host: "127.0.0.1", port: 0, exclusive: true }), "listening");
  const { port } = server.address() as AddressInfo;
  await once(createConnection(port, "127.0.0.1").resume(), "close");
  return `127.0.0.1:${port}`;
}

/**
 * Returns a free address that is not in TIME_WAIT, for a container engine that binds it without SO_REUSEADDR. Until it
 * is released, a UDP socket with the same port keeps parallel tests from choosing it too.
 */
async function unboundAddress(): Promise<{ address: string; release: () => void }> {
  for (;;) {
    const server = createServer();
    await once(server.listen({ host: "127.0.0.1", port: 0, exclusive: true }), "listening");
    const { port } = server.address() as AddressInfo;
    await new Promise((resolve) => server.close(resolve));
    const reservation = createSocket("udp4");
    try {
      const bound = once(reservation, "listening");
      reservation.bind({ address: "127.0.0.1", port, exclusive: true });
      await bound;
      reservation.unref();
      return { address: `127.0.0.1:${port}`, release: () => reservation.close() };
    } catch (error) {
      reservation.close();
      const { code } = error as NodeJS.ErrnoException;
      if (code !== "EADDRINUSE" && code !== "EACCES") throw error; // Windows excludes some ports
    }
  }
}

// Reads the end of its input when the program that wanted the node is gone, however it ended: then the node goes, too.
const GUARD = 'read -r _ && exit; kill -KILL "$1"; sleep 0.1; rm -rf -- "$2"';

function hasEnded(child: ChildProcess): boolean {
  return child.exitCode !== null || child.signalCode !== null;
}

/** Lets this process exit while the child runs, and tolerates a child that has closed its input. */
function detach(child: ChildProcess): void {
  child.unref();
  child.stdin?.on("error", () => {});
  (child.stdin as { unref?(): void } | null)?.unref?.(); // Bun's pipes have no unref()
}

async function notStarted(reason: string, log: string, problem = NOT_STARTED): Promise<AnnalError> {
  return new AnnalError(`${problem}: ${reason}\n${(await readFile(log, "utf8")).slice(-2000)}`);
}

/** An empty single-node store. It does not keep the process alive. */
export class TestNode {
  /** @internal */
  constructor(
    readonly url: string,
    private readonly node: ChildProcess,
    private readonly terminate: () => void,
    private readonly folder: string,
  ) {}

  /** Stop the node and delete its data. */
  async stop(): Promise<void> {
    const end = hasEnded(this.node) ? undefined : new Promise((resolve) => this.node.once("exit", resolve));
    this.node.ref();
    this.terminate();
    await end;
    await rm(this.folder, { recursive: true, force: true });
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }
}

/** `silence` explains a process that runs but does not respond. */
async function waitForWrites(node: TestNode, process: ChildProcess, log: string, silence = NOT_STARTED): Promise<void> {
  const deadline = now() + START_MS;
  await using client = connect(node.url);
  for (let attempt = 1; ; attempt++) {
    try {
      await client.head({ timeoutMs: 500 * attempt });
      return;
    } catch (error) {
      if (!(error instanceof Unavailable)) throw error;
      if (hasEnded(process)) throw await notStarted(error.message, log);
      if (now() > deadline) throw await notStarted(error.message, log, silence);
    }
  }
}

async function startLocalNode(program: string, settings: Readonly<Record<string, string>>): Promise<TestNode> {
  const [client, peer] = await Promise.all([reserveAddress(), reserveAddress()]);
  const folder = await mkdtemp(join(tmpdir(), "annal-testing-"));
  const wanted = {
    "node-id": "1",
    "cluster-name": "testing",
    "data-dir": join(folder, "data"),
    "client-listen": client,
    "client-advertise": client,
    "peer-listen": peer,
    "peer-advertise": peer,
    "initial-members": `1=${peer}/${client}`,
    ...settings,
  };
  const log = join(folder, "annald.log");
  const output = openSync(log, "w");
  const command = Object.entries(wanted).flatMap(([name, value]) => [`--${name}`, value]);
  const process = spawn(program, command, { detached: true, stdio: ["ignore", output, output] });
  closeSync(output);
  const guard = spawn("sh", ["-c", GUARD, "sh", String(process.pid), folder], {
    detached: true,
    stdio: ["pipe", "ignore", "ignore"],
  });
  detach(process);
  detach(guard);
  const url = settings["cluster-key-file"]
    ? execFileSync(program, [...command, "--print-connection"], { encoding: "utf8" }).trim()
    : `annal://${client}`;
  const terminate = () => {
    guard.stdin?.end("done\n");
    process.kill("SIGKILL");
  };
  const node = new TestNode(url, process, terminate, folder);
  try {
    await waitForWrites(node, process, log);
  } catch (error) {
    await node.stop();
    throw error;
  }
  return node;
}

/** Waits for the URL that a secure node's container writes to the file `output`. */
async function readUrl(engine: ChildProcess, output: string, log: string): Promise<string> {
  const deadline = now() + START_MS;
  for (; ; await sleep(POLL_MS)) {
    const printed = await readFile(output, "utf8");
    if (printed.endsWith("\n")) return printed.trim();
    if (hasEnded(engine) || now() > deadline) throw await notStarted("it printed no URL", log);
  }
}

async function startContainerNode(image: string, settings: Readonly<Record<string, string>>): Promise<TestNode> {
  const { address, release } = await unboundAddress();
  const folder = await mkdtemp(join(tmpdir(), "annal-testing-"));
  const [output, log] = [join(folder, "url"), join(folder, "annald.log")];
  let stop = () => rm(folder, { recursive: true, force: true });
  try {
    const engine = await runContainer(image, address, settings, output, log);
    detach(engine);
    const nodeAt = (url: string) => new TestNode(url, engine, () => engine.stdin?.end("stop\n"), folder);
    let node = nodeAt(`annal://${address}`);
    stop = () => node.stop();
    if (settings["cluster-key-file"]) node = nodeAt(await readUrl(engine, output, log));
    await waitForWrites(node, engine, log, UNREACHABLE);
    return node;
  } catch (error) {
    await stop();
    throw error;
  } finally {
    release();
  }
}

/**
 * Start a single-node store. `settings` are annald settings. If annald is not installed, the node runs in a container
 * of the image that ANNAL_IMAGE names.
 */
export async function startNode(settings: Readonly<Record<string, string>> = {}): Promise<TestNode> {
  const program = findProgram("annald");
  if (program) return startLocalNode(program, settings);
  const { ANNAL_BIN_DIR: folder, ANNAL_IMAGE: image } = process.env;
  if (folder) throw new Error(`cannot find annald in ANNAL_BIN_DIR=${folder}; build annal, or install it`);
  if (image) return startContainerNode(image, settings);
  throw new Error(
    "cannot find annald in the PATH, and ANNAL_BIN_DIR is not set; on Linux, build annal or install it. " +
      "With Docker or Podman, run `make image` and set ANNAL_IMAGE=localhost/annal instead",
  );
}

/** Returns whether the leader is about to skip this parked event. */
async function isReplacedTimer(store: Pick<Client, "call">, position: number): Promise<boolean> {
  const [, version, , , stream, type] = (await store.call("read_event", { position })).event;
  return type === DUE && (await store.call("stream_info", { stream })).version > version;
}

/**
 * Make the pending events of a group with a delay due now, and wait until its workers have handled them. Later events,
 * such as the handler's own, keep their delay. A worker must be running or starting. Throws AnnalError if an event is
 * parked or time runs out.
 */
export async function fireTimers(
  store: Pick<Client, "head" | "groupGet" | "call">,
  group: string,
  { timeoutMs = 30_000 }: { timeoutMs?: number } = {},
): Promise<void> {
  const deadline = now() + timeoutMs;
  const head = await store.head();
  for (let hasFired = false; ; await sleep(POLL_MS)) {
    const status = await store.groupGet(group, { limit: 1 }).catch((error) => {
      if (!(error instanceof NotFound)) throw error;
    });
    if (status && status.floor >= head) return;
    const parked = status?.parkedEvents[0];
    if (parked && !(await isReplacedTimer(store, parked.position)))
      throw new AnnalError(`group '${group}' has parked event ${parked.position}: ${parked.reason}`);
    if (status && status.delayMs > 0 && !hasFired) {
      await store.call("group_put", { group, fire: true }, { write: true });
      hasFired = true;
    }
    if (now() < deadline) continue;
    const problem = status
      ? `${status.waiting} events are waiting and ${status.leased} are leased; check its worker`
      : "it does not exist; start its worker";
    throw new AnnalError(`the timers of group '${group}' did not fire within ${timeoutMs} ms: ${problem}`);
  }
}

/**
 * Fire a category's pending timers that are due by `until` now, and wait like fireTimers() for the group
 * CATEGORY-handler. Later timers, such as the handler's own, keep their time.
 */
export async function fireDueTimers<Events>(
  store: Client<Events>,
  category: string,
  until: Time,
  options: { timeoutMs?: number } = {},
): Promise<void> {
  const [categories, latest] = [checkCategory(category), textOf(secondOf(until))];
  const { appender } = store;
  const last = new Map<string, StoredEvent>();
  for await (const event of store.read({ categories }, { consistency: "linearizable" }))
    last.set(event.stream, event as StoredEvent);
  for (const [stream, timer] of last) {
    const due = timer.tags.find((tag) => tag.startsWith(TAG))?.slice(TAG.length);
    if (timer.type !== SET || due === undefined || due > latest) continue;
    const metadata = { ...metadataOf(timer), ...appender.requests.tracing?.contextOf(timer) };
    const fired = { stream, type: DUE, data: { due }, metadata, id: idFromName(timer.id, DUE) };
    await appender.append([fired], { expect: timer.version }, { checks: [exists(stream)] }).catch((error) => {
      if (changedStreams(error).size === 0) throw error;
    });
  }
  await fireTimers(store, `${category}-handler`, options);
}
