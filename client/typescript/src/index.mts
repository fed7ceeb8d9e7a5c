/** The ES module entry point. It re-exports the CommonJS build, so both share one copy of every class. */

export * from "./index.js";
export { default } from "./index.js";
