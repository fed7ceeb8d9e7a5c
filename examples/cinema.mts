/**
 * A cinema with the framework Emmett: no seat is sold twice, and a projection knows what came in. Wants a store in
 * ANNAL_URL, and `npm install @event-driven-io/emmett`.
 */

import { randomUUID } from "node:crypto";
import { connect } from "@annal/client";
import { getAnnalEventStore } from "@annal/client/emmett";
import { CommandHandler, type Event, IllegalStateError } from "@event-driven-io/emmett";

type SeatSold = Event<"SeatSold", { seat: number; price: number }>;

const client = connect();
const eventStore = getAnnalEventStore(client);

const handle = CommandHandler<ReadonlySet<number>, SeatSold>({
  initialState: () => new Set(),
  evolve: (sold, { data }) => new Set([...sold, data.seat]),
  retry: { onVersionConflict: 10 }, // another till was faster: decide again
});

const sell = (show: string, seat: number) =>
  handle(eventStore, show, (sold) => {
    if (sold.has(seat)) throw new IllegalStateError(`seat ${seat} is sold`);
    return { type: "SeatSold", data: { seat, price: 12 } };
  });

async function main() {
  const show = `Show-${randomUUID()}`;
  const seats = Array.from({ length: 100 }, (_, place) => place + 1);

  const paid = new Map<number, number>(); // by seat: an event that comes again changes nothing
  const consumer = eventStore.consumer({ query: { streams: show } });
  consumer.projector<SeatSold>({
    processorId: `income-${show}`,
    projection: {
      canHandle: ["SeatSold"],
      handle: (events) => {
        for (const { data } of events) paid.set(data.seat, data.price);
      },
    },
    stopAfter: ({ metadata }) => metadata.streamPosition === BigInt(seats.length),
  });
  const counted = consumer.start();

  let refused = 0;
  const till = async () => {
    for (const seat of seats) {
      await sell(show, seat).catch((error) => {
        if (!(error instanceof IllegalStateError)) throw error;
        refused += 1;
      });
    }
  };
  await Promise.all([till(), till()]);
  await counted;
  const income = [...paid.values()].reduce((sum, price) => sum + price, 0);
  console.log("sold:", paid.size, "refused:", refused, "income:", income);
  await client.close();
}

main();
