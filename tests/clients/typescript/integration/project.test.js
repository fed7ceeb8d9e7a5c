/** The package in projects outside the checkout: installation, bundling, zod, and the read model examples. */

const assert = require("node:assert/strict");
const { execFile, spawn } = require("node:child_process");
const { once } = require("node:events");
const fs = require("node:fs");
const { createRequire } = require("node:module");
const { tmpdir } = require("node:os");
const { join } = require("node:path");
const { after, before, describe, it } = require("node:test");
const { promisify } = require("node:util");
const { startNode } = require("@annal/client/testing");
const { connect } = require("@annal/client");
const { until } = require("../fixture.js");

const ROOT = join(__dirname, "..", "..", "..", "..");
const BUILD = join(ROOT, "build", "typescript");
const PACKAGES = ["zod@4.7.4", "pg@8.23.1", "@types/pg@8.23.1", "libsql@0.5.29", "esbuild@0.28.2"];
const work = fs.mkdtempSync(join(tmpdir(), "annal-package-"));
const project = join(work, "project");
const installed = join(project, "node_modules", "@annal", "client");
const requireInstalled = createRequire(join(project, "package.json"));

async function run(cwd, command, args, env = {}) {
  const options = { cwd, env: { ...process.env, NODE_PATH: "", ...env }, timeout: 600_000 };
  const done = await promisify(execFile)(command, args, options).catch((error) =>
    assert.fail(`${error.message}${error.stdout}`),
  );
  return done.stdout;
}

async function install(directory, ...packages) {
  fs.mkdirSync(directory);
  fs.writeFileSync(join(directory, "package.json"), '{"private": true, "type": "module"}');
  await run(directory, "npm", ["install", "--prefer-offline", "--no-audit", "--no-fund", ...packages]);
}

/** Starts an empty store for one test. */
async function newStore(context) {
  const node = await startNode();
  const url = `${node.url}?timeout_ms=60000`;
  const store = connect(url);
  context.after(() => store.close().then(() => node.stop()));
  return { store, env: { ANNAL_URL: url } };
}

before(async () => {
  const tarball = fs.readdirSync(join(BUILD, "user")).find((name) => name.endsWith(".tgz"));
  await install(project, join(BUILD, "user", tarball), ...PACKAGES);
  fs.cpSync(join(installed, "examples"), project, { recursive: true });
  const programs = fs.readFileSync(join(installed, "README.md"), "utf8").matchAll(/^```ts\n(.*?)^```$/gms);
  fs.writeFileSync(join(project, "typed.ts"), [...programs].find(([, text]) => text.includes('"zod"'))[1]);
  const options = ["--strict", "--skipLibCheck", "--target", "es2022", "--module", "nodenext"];
  await run(project, join(BUILD, "package", "node_modules", ".bin", "tsc"), [
    ...options,
    "typed.ts",
    "sqlite.mts",
    "postgres.mts",
  ]);
});
after(() => fs.rmSync(work, { recursive: true }));

it("the README's program with zod runs, also when it is bundled as an ES module", async (context) => {
  const bundling = ["typed.js", "--bundle", "--platform=node", "--format=esm", "--outfile=bundle.js"];
  await run(project, join("node_modules", ".bin", "esbuild"), bundling);
  for (const program of ["typed.js", "bundle.js"]) {
    const { store, env } = await newStore(context);
    assert.equal(await run(project, process.execPath, [program], env), "2030\n");
    assert.equal(await store.count(), 2);
  }
});

it("the package installs from a Git URL", async (context) => {
  const repository = join(work, "repository");
  const files = await run(ROOT, "git", ["ls-files", "package.json", ".gitignore", "client/typescript"]);
  for (const file of files.trim().split("\n")) fs.cpSync(join(ROOT, file), join(repository, file));
  const identity = ["-c", "user.name=test", "-c", "user.email=test@example.org"];
  for (const command of [["init"], ["add", "."], ["commit", "-m", "Test"]])
    await run(repository, "git", [...identity, ...command]);
  const directory = join(work, "from-git");
  await install(directory, `git+file://${repository}`);
  assert(createRequire(join(directory, "package.json")).resolve("@annal/client/testing"));
  const program = 'import { connect } from "@annal/client"; console.log(String(await connect().count()));';
  assert.equal(
    await run(directory, process.execPath, ["--input-type=module", "-e", program], (await newStore(context)).env),
    "0\n",
  );
});

const OWED = "SELECT account, amount FROM owed ORDER BY account";
const DATABASES = {
  sqlite: {
    target: join(work, "owed.db"),
    async query(target, sql) {
      const database = new (requireInstalled("libsql"))(target);
      database.exec("PRAGMA busy_timeout = 30000");
      const rows = database.prepare(sql).all();
      database.close();
      return rows;
    },
  },
  postgres: {
    target: process.env.DATABASE_URL,
    async query(target, sql) {
      const connection = new (requireInstalled("pg").Client)(target);
      await connection.connect();
      return (await connection.query(sql).finally(() => connection.end())).rows;
    },
  },
};

for (const [example, { target, query }] of Object.entries(DATABASES)) {
  describe(`the ${example} example`, () => {
    const owes = (expected) =>
      until(
        async () =>
          (await query(target, OWED)).map(({ account, amount }) => `${account}=${amount}`).join() === expected,
      );
    const entry = (account, type, amount) => ({ stream: `Account-${account}`, type, data: { amount } });

    function start(context, env) {
      const worker = spawn(process.execPath, [`${example}.mts`, target], {
        cwd: project,
        env: { ...process.env, ...env },
      });
      context.after(() => worker.kill("SIGKILL"));
      return worker;
    }

    it("follows events, deletions and erasures across a restart", async (context) => {
      const { store, env } = await newStore(context);
      const first = start(context, env);
      const { position } = await store.append([entry(1, "Charged", 12), entry(1, "Paid", 2), entry(2, "Charged", 5)]);
      await store.checkpointWait("owed", position);
      await owes("Account-1=10,Account-2=5");
      start(context, env);
      first.kill("SIGTERM");
      await store.append(entry(2, "Charged", 1));
      await store.erase({ stream: "Account-1", versions: [2] });
      await owes("Account-1=12,Account-2=6");
      await store.streamDelete("Account-2");
      await owes("Account-1=12");
      await store.streamUndelete("Account-2");
      await store.streamTruncate("Account-2", 2);
      await owes("Account-1=12,Account-2=1");
    });

    it("stops on another store until it is rebuilt", async (context) => {
      const { store, env } = await newStore(context);
      const { position } = await store.append(entry(3, "Charged", 7));
      const exit = await once(start(context, env), "exit", { signal: AbortSignal.timeout(60_000) });
      assert.deepEqual(exit, [1, null]);
      await owes("Account-1=12,Account-2=1");
      await run(project, process.execPath, [`${example}.mts`, target, "--rebuild"], env);
      start(context, env);
      await store.checkpointWait("owed", position);
      await owes("Account-3=7");
    });
  });
}
