const assert = require("node:assert/strict");
const { appendFileSync } = require("node:fs");

/** Sells a seat, waits for its bill, and notes the sale. */
exports.sell = async (office, seat) => {
  const customer = `ada${seat}`;
  const sold = await office.sell(seat, customer);
  assert.equal(office.seatsOf(customer).join(), seat);
  await office.store.checkpointWait("billing", sold.position);
  appendFileSync("sold.txt", `${seat} ${customer}\n`);
};
