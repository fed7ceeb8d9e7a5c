/**
 * Copies this package's entry points into the package.json at the repository's root, during an install from a Git URL.
 *
 * They are not committed there, because Node.js would then resolve "@annal/client" to the unbuilt sources in every
 * program that runs inside the repository.
 */

const { writeFileSync } = require("node:fs");
const { dirname } = require("node:path");
const { main, types, exports: entries, typesVersions } = require("./package.json");

const root = require.resolve("../../package.json");
const moved = JSON.stringify({ main, types, exports: entries, typesVersions }).replaceAll(
  "dist/",
  "client/typescript/dist/",
);
// `npm install` in a clone runs this too. For a Git URL it runs again, when the clone is packed.
const { npm_lifecycle_event: script, npm_command: command, npm_config_local_prefix: project } = process.env;
const isInClone = script === "prepare" && ["install", "ci"].includes(command) && project === dirname(root);
if (!isInClone) writeFileSync(root, `${JSON.stringify({ ...require(root), ...JSON.parse(moved) }, null, 2)}\n`);
