/** Installs the tarball with the commands of the first-service page, and runs a program from each bundler's output. */

const assert = require("node:assert/strict");
const { execFileSync, spawn } = require("node:child_process");
const fs = require("node:fs");
const { tmpdir } = require("node:os");
const { dirname, join } = require("node:path");
const { after, before, it } = require("node:test");
const { startNode } = require("@annal/client/testing");

const ROOT = join(__dirname, "..", "..", "..", "..");
const BUNDLERS = "esbuild@0.28.2 webpack@5.114.6 webpack-cli@8.1.2 vite@8.4.6 next@16.5.3 react@19 react-dom@19";
const work = fs.mkdtempSync(join(tmpdir(), "annal-bundlers-"));
const cwd = join(work, "project");
const env = {
  ...process.env,
  PATH: [join(cwd, "node_modules", ".bin"), join(work, "npm", "node_modules", ".bin"), process.env.PATH].join(":"),
  REPO: join(work, "annal"),
  NODE_PATH: "",
  NEXT_TELEMETRY_DISABLED: "1",
  npm_config_audit: "false",
  npm_config_prefer_offline: "true",
};
const shell = (commands) => execFileSync("bash", ["-ec", commands], { cwd, env, encoding: "utf8" });

const EXPECTED = '{"isConflict":true,"attempts":1}';
// In Next.js, the client and the route come from different bundles.
const FILES = {
  "instrumentation.js": `export async function register() {
      if (process.env.NEXT_RUNTIME === "nodejs") globalThis.store = (await import("@annal/client")).connect();
    }`,
  "app/route.js": `import { exercise } from "../exercise.mjs";
    export const POST = async () => new Response(await exercise(globalThis.store));`,
  "main.mjs": `import { connect } from "@annal/client";
    import { exercise } from "./exercise.mjs";
    const store = connect();
    exercise(store).then(console.log).finally(() => store.close());`,
  "vite.config.mjs": `export default { ssr: { noExternal: true }, build: { ssr: "main.mjs", outDir: "vite" } };`,
  "exercise.mjs": `import { Park, WrongExpectedVersion } from "@annal/client";
    export async function exercise(store) {
      const stream = crypto.randomUUID();
      const create = () => store.append({ stream, type: "Placed" }, { expect: "no_stream" });
      await create();
      const isConflict = await create().catch((error) => error instanceof WrongExpectedVersion);
      let attempts = 0;
      store.group(stream, { streams: stream }, () => { attempts++; throw new Park("no"); }, { retryMs: 1 });
      const running = store.run();
      while (attempts === 0 || !(await store.groupGet(stream)).parked) await new Promise((done) => setTimeout(done, 50));
      store.stop();
      await running;
      return JSON.stringify({ isConflict, attempts });
    }`,
};

let node;
before(async () => {
  node = await startNode();
  env.ANNAL_URL = `${node.url}?timeout_ms=60000`;
  for (const [name, text] of Object.entries(FILES)) {
    fs.mkdirSync(dirname(join(cwd, name)), { recursive: true });
    fs.writeFileSync(join(cwd, name), text);
  }
  const files = execFileSync("git", ["ls-files", "package.json", "client/typescript"], { cwd: ROOT, encoding: "utf8" });
  for (const file of files.trim().split("\n")) fs.cpSync(join(ROOT, file), join(env.REPO, file));
  shell("npm install --prefix ../npm npm@12.2.3");
  assert.match(shell("npm --version"), /^12\./);
  shell(/^npm init[^`]*/m.exec(fs.readFileSync(join(ROOT, "docs", "first-service-typescript.md"), "utf8"))[0]);
  shell(`npm pkg delete type && npm install ${BUNDLERS}`);
});
after(() => node.stop().finally(() => fs.rmSync(work, { recursive: true })));

for (const [output, command] of Object.entries({
  "main.mjs": 'node -e \'new (require("libsql"))(":memory:")\'',
  "esbuild.cjs": "esbuild main.mjs --bundle --minify --platform=node --outfile=esbuild.cjs",
  "esbuild.mjs": "esbuild main.mjs --bundle --minify --platform=node --format=esm --outfile=esbuild.mjs",
  "webpack/main.js": "webpack ./main.mjs --mode production --target node --output-path webpack --fail-on-warnings",
  "vite/main.mjs": "vite build",
})) {
  it(`${output} runs`, () => {
    shell(command);
    assert.equal(shell(`timeout 300 node ${output}`).trim(), EXPECTED);
  });
}

for (const bundler of ["turbopack", "webpack"]) {
  it(`a route runs in Next.js with ${bundler}`, async (context) => {
    shell(`next build --${bundler}`);
    const options = { cwd, env, stdio: ["ignore", "pipe", "inherit"] };
    const server = spawn("next", ["start", "--hostname", "127.0.0.1", "--port", "0"], options);
    context.after(() => server.kill("SIGKILL"));
    const url = await new Promise((resolve, reject) => {
      server.on("exit", reject).stdout.on("data", (text) => /http:\/\/127\.0\.0\.1:\d+/.exec(text)?.forEach(resolve));
    });
    assert.equal(await (await fetch(url, { method: "POST" })).text(), EXPECTED);
  });
}
