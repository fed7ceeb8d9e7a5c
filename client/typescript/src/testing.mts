/** The ES module entry point. It re-exports the CommonJS build, so both share one copy of every class. */

export * from "./testing.js";
export { default } from "./testing.js";
