/** The installed package: its version, license, links and module formats. */

const assert = require("node:assert/strict");
const { existsSync, readFileSync } = require("node:fs");
const { dirname, join } = require("node:path");
const { it } = require("node:test");
const { execFileSync } = require("node:child_process");

const ROOT = join(__dirname, "..", "..", "..");
const INSTALLED = dirname(require.resolve("@annal/client/package.json"));
const read = (...path) => readFileSync(join(...path), "utf8");

it("has the server's version and license", () => {
  const [, version] = /#define ANNAL_VERSION +"(.*)"/.exec(read(ROOT, "client", "c", "annal.h"));
  assert.equal(require("@annal/client/package.json").version, version);
  assert.equal(read(INSTALLED, "LICENSE"), read(ROOT, "LICENSE"));
});

it("is mirrored by the manifest that installs it from a Git URL", () => {
  const { "//": _, files, scripts, devDependencies, ...mirrored } = JSON.parse(read(ROOT, "package.json"));
  const own = require("@annal/client/package.json");
  for (const [key, value] of Object.entries(mirrored)) assert.deepEqual(value, own[key], key);
  for (const [name, version] of Object.entries(devDependencies)) assert.equal(version, own.devDependencies[name], name);
});

it("has a README whose links and manual pages exist", () => {
  const readme = read(INSTALLED, "README.md");
  const links = Array.from(readme.matchAll(/\]\((?!https:|#)(.*?)\)/g), ([, path]) => join(INSTALLED, path));
  const pages = Array.from(readme.matchAll(/`(docs\/\S+\/)?([\w-]+\.md)`/g), ([, directory = "docs/guides", page]) =>
    join(ROOT, directory, page),
  );
  assert(links.length > 0 && pages.length > 0);
  assert.deepEqual(
    [...links, ...pages].filter((path) => !existsSync(path)),
    [],
  );
});

it("exports the same objects to ES modules and to CommonJS", () => {
  const program = `
    import { createRequire } from "node:module";
    for (const entry of ["@annal/client", "@annal/client/testing"]) {
      const [imported, required] = [await import(entry), createRequire(process.cwd() + "/")(entry)];
      console.log(Object.keys(required).every((name) => imported[name] === required[name]), imported.default === required);
    }`;
  const output = execFileSync(process.execPath, ["--input-type=module", "-e", program], {
    cwd: join(INSTALLED, "..", "..", ".."),
  });
  assert.equal(String(output), "true true\ntrue true\n");
});
