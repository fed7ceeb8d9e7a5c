// Sells each seat exactly once, with KurrentDB's Java client 1.2 or later. It reads one seat per line, and prints who has it.
//
//   echo A1 | java -cp 'jars/*' Main.java Ada
import com.fasterxml.jackson.databind.node.JsonNodeFactory;
import io.kurrent.dbclient.*;
import java.nio.charset.StandardCharsets;
import java.util.*;
import java.util.concurrent.ExecutionException;
import java.util.function.Function;

public class Main {
    // Passes the events that match a query to `decision`, and appends the records that it returns.
    // If another event matches by then, it starts again.
    static void decide(KurrentDBClient client, String query, Function<List<RecordedEvent>, List<AppendRecord>> decision)
            throws ExecutionException, InterruptedException {
        var view = "$query-" + query;
        while (true) {
            var events = new ArrayList<RecordedEvent>();
            var state = StreamState.noStream();
            try {
                for (var resolved : client.readStream(view, ReadStreamOptions.get().resolveLinkTos()).get().getEvents()) {
                    events.add(resolved.getEvent());
                    state = StreamState.streamRevision(resolved.getLink().getRevision());
                }
            } catch (ExecutionException error) {
                if (!(error.getCause() instanceof StreamNotFoundException)) throw error;
            }
            var records = decision.apply(events);
            if (records.isEmpty()) return;
            try {
                client.appendRecords(records, List.of(new ConsistencyCheck.StreamStateCheck(view, state))).get();
                return;
            } catch (ExecutionException error) {
                if (!(error.getCause() instanceof AppendConsistencyViolationException conflict)
                        || !conflict.getViolations().get(0).getStream().equals(view)) throw error;
            }
        }
    }

    static byte[] json(String key, String value) {
        return JsonNodeFactory.instance.objectNode().put(key, value).toString().getBytes(StandardCharsets.UTF_8);
    }

    // Sells the seat to the customer if it is free, and returns who has it.
    static String sell(KurrentDBClient client, String seat, String customer) throws ExecutionException, InterruptedException {
        var tags = "show:hamlet,seat:" + seat;
        var owner = new String[1];
        decide(client, "category=Sale type=SeatSold tag=" + tags, sales -> {
            owner[0] = sales.isEmpty() ? customer : sales.get(0).getStreamId().substring("Sale-".length());
            var sold = EventData.builderAsJson("SeatSold", json("seat", seat)).metadataAsBytes(json("annal.tags", tags)).build();
            return sales.isEmpty() ? List.of(new AppendRecord("Sale-" + customer, sold)) : List.of();
        });
        return owner[0];
    }

    public static void main(String[] args) throws Exception {
        var settings = KurrentDBConnectionString.parseOrThrow("kurrentdb://127.0.0.1:7001?tls=false");
        var client = KurrentDBClient.create(settings);
        for (var seats = new Scanner(System.in); seats.hasNextLine(); ) {
            var seat = seats.nextLine();
            // A failed append may have been stored. Repeating sell is safe, because it then finds its own sale.
            for (int attempt = 1; ; attempt++) {
                try {
                    System.out.println(seat + " " + sell(client, seat, args[0]));
                    break;
                } catch (ExecutionException error) {
                    if (attempt == 60) throw error;
                    System.err.println("retrying: " + error);
                    Thread.sleep(500);
                    // This client keeps sending reads to a node that has died.
                    client.shutdown();
                    client = KurrentDBClient.create(settings);
                }
            }
        }
        client.shutdown().get();
    }
}
