/**
 * Runs the node of startNode() in a container, on a system without annald.
 *
 * The container ends when its standard input does, so it cannot outlive the test, even one that is killed. The engine
 * then removes it with its data. Nothing is mounted: files that settings name are copied in through environment
 * variables.
 */

import { type ChildProcess, execFile, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { closeSync, openSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { promisify } from "node:util";
import { AnnalError } from "./errors.js";

const ENGINES = ["docker", "podman"];
const HOST_SETTINGS = ["data-dir", "client-listen", "client-advertise", "http-listen"]; // they name the host's resources

// The container's first process. It prints the URL of a secure node to standard output, and the log to standard error.
// _test_container.py in the Python client has the same script.
const SCRIPT =
  `for name in \${!COPY_@}; do (umask 077; printf %s "\${!name}" >"/tmp/$name"); done; ` +
  '[ -z "$COPY_CLUSTER_KEY_FILE" ] || annald "$@" --print-connection || exit; ' +
  'exec 3<&0; annald "$@" >&2 & node=$!; (read -r _ <&3; kill -KILL $node) & wait $node';

/** Returns the first container engine that has the image. */
async function findEngine(image: string): Promise<string> {
  const asked = process.env.CONTAINER_ENGINE;
  const problems: string[] = [];
  for (const engine of asked ? [asked] : ENGINES) {
    try {
      await promisify(execFile)(engine, ["image", "inspect", image], { windowsHide: true });
      return engine;
    } catch (error) {
      const { code, stderr } = error as { code?: unknown; stderr?: string };
      problems.push(`${engine}: ${code === "ENOENT" ? "not installed" : stderr?.trim() || error}`);
    }
  }
  const advice = "start Docker or Podman, and pull the image or build it with `make image`";
  throw new AnnalError([`cannot find ANNAL_IMAGE=${image}; ${advice}`, ...problems].join("\n"));
}

/**
 * Starts a node that the host reaches at `address`, and returns the engine's process. A line on its standard input
 * stops the node. `output` and `log` are files.
 * @internal
 */
export async function runContainer(
  image: string,
  address: string,
  settings: Readonly<Record<string, string>>,
  output: string,
  log: string,
): Promise<ChildProcess> {
  const port = address.split(":")[1];
  const wanted: Record<string, string> = {
    "cluster-name": "testing",
    "client-listen": `0.0.0.0:${port}`,
    "allow-plain": "yes", // the port is published only on 127.0.0.1
    "client-advertise": address,
  };
  const copies: Record<string, string> = {};
  for (const [name, value] of Object.entries(settings)) {
    if (HOST_SETTINGS.includes(name)) {
      throw new TypeError(`a node in a container (ANNAL_IMAGE) cannot have the setting ${name}; install annald`);
    }
    wanted[name] = value;
    if (name.endsWith("-file") && value) {
      const variable = `COPY_${name.replaceAll("-", "_").toUpperCase()}`;
      copies[variable] = await readFile(value, "utf8");
      wanted[name] = `/tmp/${variable}`;
    }
  }
  const engine = await findEngine(image);
  const command = [
    ...["run", "--rm", "--interactive", "--no-healthcheck", "--entrypoint=bash"],
    ...[`--name=annal-testing-${randomBytes(6).toString("hex")}`, `--publish=${address}:${port}`],
    ...Object.keys(copies).map((variable) => `--env=${variable}`),
    ...[image, "-c", SCRIPT, "bash"],
    ...Object.entries(wanted).flatMap(([name, value]) => [`--${name}`, value]),
  ];
  const files = [openSync(output, "w"), openSync(log, "w")];
  try {
    return spawn(engine, command, {
      detached: process.platform !== "win32", // there, it would open a console window
      windowsHide: true,
      env: { ...process.env, ...copies },
      stdio: ["pipe", ...files],
    });
  } finally {
    for (const file of files) closeSync(file);
  }
}
