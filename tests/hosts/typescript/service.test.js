/** Tests for Jest and Vitest that share one service. */

const { connect, Unavailable } = require("@annal/client");
const { openBoxOffice } = require("./box-office.cjs");
const { sell } = require("./sales.cjs");

const PATIENCE_MS = 30_000;
const runner = globalThis.vi ?? jest;
const office = openBoxOffice("tickets.db");
const check = (name, body) => test(name, body, PATIENCE_MS);

afterEach(() => void runner.useRealTimers());
afterAll(() => office.close(), PATIENCE_MS);

check("a sale with the timers of the configuration", () => sell(office, "A1"));

check("a sale with fake timers, of which the client sets none", async () => {
  runner.useFakeTimers();
  const selling = sell(office, "A2");
  runner.advanceTimersByTime(3_600_000);
  await selling;
  expect(runner.getTimerCount()).toBe(0);
});

check("a sale after the real timers are back", () => sell(office, "A3"));

check("a call times out with fake timers", async () => {
  runner.useFakeTimers();
  const store = connect(process.env.SILENT_URL);
  await expect(store.head({ timeoutMs: 100 })).rejects.toBeInstanceOf(Unavailable);
  await store.close();
});

check("a Date from before the fake timers is a time", async () => {
  const time = new Date(0);
  runner.useFakeTimers();
  expect(await office.store.positionAt(time)).toBe(await office.store.positionAt(0n));
});

async function fill(stream, cart) {
  for (const sku of ["a", "b", "c", "d"])
    await office.store.update(stream, { ...cart, snapshotEvery: 2, snapshotType: "v1" }, () => ({
      stream,
      type: "Added",
      data: { sku },
    }));
  return office.store.snapshotGet(stream);
}

check("a state that keeps parts of `initial` is stored as a snapshot", async () => {
  const fold = (state, { data }) => {
    state.items.push(data.sku);
    return state;
  };
  expect(await fill("Cart-1", { initial: { items: [], owner: {} }, fold })).toBeTruthy();
});

check("a fold gets the classes of its own realm", async () => {
  const fold = (state) => {
    expect(state).toStrictEqual({ seats: new Set([1]), prices: new Map([["a", [1]]]), at: new Date(5) });
    expect(state.seats).toBeInstanceOf(Set);
    return state;
  };
  const initial = { seats: new Set([1]), prices: new Map([["a", [1]]]), at: new Date(5) };
  await office.store.update("Cart-1", { initial, fold }, () => null);
});

check("a fold may use structuredClone, but JSON still cannot hold a Date", async () => {
  const fold = (state, { data }) => structuredClone({ ...state, items: [...state.items, data.sku] });
  expect(await fill("Cart-2", { initial: { items: [] }, fold })).toBeTruthy();
  await expect(fill("Cart-3", { initial: { items: [], at: new Date(5) }, fold })).rejects.toThrow(TypeError);
});
