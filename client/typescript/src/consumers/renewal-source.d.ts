/** The text of renewal-worker.ts, compiled and with its imports. inline-worker.js generates this module. */
export declare const SOURCE: string;
