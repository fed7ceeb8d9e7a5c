/**
 * Copies this package's entry points into the package.json at the repository's root, during an install from a Git URL.
 *
 * They are not committed there, because Node.js would then resolve "@annal/client" to the unbuilt sources in every
 * program that runs inside the repository.
 */

const { writeFileSync } = require("node:fs");
const { main, types, exports: entries, typesVersions } = require("./package.json");

const root = require.resolve("../../package.json");
const moved = JSON.stringify({ main, types, exports: entries, typesVersions }).replaceAll(
  "dist/",
  "client/typescript/dist/",
);
writeFileSync(root, `${JSON.stringify({ ...require(root), ...JSON.parse(moved) }, null, 2)}\n`);
