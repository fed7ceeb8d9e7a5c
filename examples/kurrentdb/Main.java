// Appends an event with KurrentDB's Java client, and reads it back.
import io.kurrent.dbclient.*;
import java.util.UUID;

public class Main {
    public static void main(String[] args) throws Exception {
        var client = KurrentDBClient.create(KurrentDBConnectionString.parseOrThrow("kurrentdb://127.0.0.1:7001?tls=false"));
        var stream = "Order-" + UUID.randomUUID();
        var placed = EventData.builderAsJson("OrderPlaced", "{\"total\": 12}".getBytes()).build();
        client.appendToStream(stream, AppendToStreamOptions.get().streamState(StreamState.noStream()), placed).get();
        for (var resolved : client.readStream(stream, ReadStreamOptions.get()).get().getEvents()) {
            System.out.println(resolved.getEvent().getRevision() + " " + resolved.getEvent().getEventType());
        }
        client.shutdown().get();
    }
}
