/**
 * Writes renewal-source.js, which holds the compiled renewal worker and its imports as one string. A bundled
 * application has no file of this package that a worker thread could load.
 */

const { readFileSync, writeFileSync } = require("node:fs");
const { dirname, join } = require("node:path");

/** Returns an expression for the exports of a compiled module, with its relative imports inlined. */
function inline(path) {
  const code = readFileSync(path, "utf8").replace(/\brequire\("(\..*?)"\)/g, (_, to) =>
    inline(join(dirname(path), to)),
  );
  return `((exports) => {\n${code}\nreturn exports;\n})({})`;
}

const source = JSON.stringify(inline(`${__dirname}/dist/consumers/renewal-worker.js`));
writeFileSync(`${__dirname}/dist/consumers/renewal-source.js`, `exports.SOURCE = ${source};\n`);
writeFileSync(`${__dirname}/dist/module/consumers/renewal-source.js`, `export const SOURCE = ${source};\n`);
