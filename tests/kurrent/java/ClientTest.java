// KurrentDB's Java client. The arguments name the tests. test_compiled.py sets KURRENTDB_URL, and what the last two need.
import io.kurrent.dbclient.*;
import java.util.*;
import java.util.concurrent.*;

public class ClientTest {
    static final KurrentDBClientSettings settings = KurrentDBConnectionString.parseOrThrow(System.getenv("KURRENTDB_URL"));
    static final KurrentDBClient client = KurrentDBClient.create(settings);

    public static void main(String[] tests) {
        try {
            for (String test : tests) {
                ClientTest.class.getDeclaredMethod(test).invoke(null);
                System.out.println(test);
            }
        } catch (ReflectiveOperationException error) {
            error.printStackTrace();
            System.exit(1);
        }
        System.exit(0);
    }

    static void assertEqual(Object actual, Object expected) {
        if (!expected.equals(actual)) throw new AssertionError("expected " + expected + ", but got " + actual);
    }

    static <T> T failure(Class<T> type, Callable<?> action) throws Exception {
        try {
            throw new AssertionError("expected " + type + ", but got " + action.call());
        } catch (ExecutionException error) {
            if (!type.isInstance(error.getCause())) throw error;
            return type.cast(error.getCause());
        }
    }

    static <T> T untilItWorks(Callable<T> action) throws Exception {
        long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(120);
        for (; ; Thread.sleep(100)) {
            try {
                return action.call();
            } catch (ExecutionException | NoSuchElementException error) {
                if (error.getCause() instanceof WrongExpectedVersionException || System.nanoTime() > deadline) throw error;
            }
        }
    }

    static String unique(String prefix) {
        return prefix + UUID.randomUUID().toString().replace("-", "");
    }

    static EventData event(String type) {
        return EventData.builderAsJson(UUID.randomUUID(), type, "{}".getBytes()).build();
    }

    static WriteResult append(String stream, StreamState state, EventData... events) throws Exception {
        return client.appendToStream(stream, AppendToStreamOptions.get().streamState(state), events).get();
    }

    static Position add(String stream, String type) throws Exception {
        return append(stream, StreamState.any(), event(type)).getLogPosition();
    }

    static List<ResolvedEvent> read(String stream) throws Exception {
        return client.readStream(stream, ReadStreamOptions.get().resolveLinkTos().requiresLeader()).get().getEvents();
    }

    static void assertTypes(List<ResolvedEvent> events, String... types) {
        assertEqual(events.stream().map(each -> each.getEvent().getEventType()).toList(), List.of(types));
    }

    static class Inbox extends SubscriptionListener {
        final BlockingQueue<ResolvedEvent> events = new LinkedBlockingQueue<>();

        @Override
        public void onEvent(Subscription subscription, ResolvedEvent event) {
            events.add(event);
        }

        List<ResolvedEvent> take(int count) throws InterruptedException {
            var taken = new ArrayList<ResolvedEvent>();
            while (taken.size() < count) taken.add(Objects.requireNonNull(events.poll(120, TimeUnit.SECONDS), "no event"));
            return taken;
        }
    }

    static void testARepeatedAppendIsStoredOnce() throws Exception {
        for (StreamState state : List.of(StreamState.noStream(), StreamState.any())) {
            String stream = unique("Order-");
            EventData[] sent = {event("A"), event("B")};
            WriteResult first = append(stream, state, sent);
            assertEqual(append(stream, state, sent).toString(), first.toString());
            assertEqual(first.getNextExpectedRevision(), StreamState.streamRevision(1));
            assertTypes(read(stream), "A", "B");
        }
    }

    static void testAConflictReportsBothRevisions() throws Exception {
        String stream = unique("Order-");
        append(stream, StreamState.any(), event("A"), event("B"));
        var error = failure(WrongExpectedVersionException.class, () -> append(stream, StreamState.streamRevision(0), event("C")));
        assertEqual(List.of(error.getExpectedState().toRawLong(), error.getActualState().toRawLong()), List.of(0L, 1L));
    }

    static void testAnAppendToSeveralStreamsIsAtomic() throws Exception {
        String first = unique("Order-"), second = unique("Order-"), third = unique("Order-");
        appendToNew(first, second);
        failure(RuntimeException.class, () -> appendToNew(third, second));
        assertTypes(read(second), "A");
        failure(StreamNotFoundException.class, () -> read(third));
    }

    static MultiStreamAppendResponse appendToNew(String... streams) throws Exception {
        var requests = Arrays.stream(streams)
            .map(stream -> new AppendStreamRequest(stream, List.of(event("A")).iterator(), StreamState.noStream()));
        return client.multiStreamAppend(requests.iterator()).get();
    }

    static void testViewsResolveToTheirEventsAndResumeAfterALink() throws Exception {
        String category = unique("Order"), paid = unique("Paid");
        add(category + "-1", "Placed");
        add(unique("Other-"), "Placed");
        add(category + "-2", paid);
        List<ResolvedEvent> all = read("$ce-" + category);
        assertTypes(all, "Placed", paid);
        assertTypes(read("$et-" + paid), paid);

        var inbox = new Inbox();
        var options = SubscribeToStreamOptions.get().fromRevision(all.get(0).getLink().getRevision()).resolveLinkTos();
        Subscription rest = client.subscribeToStream("$ce-" + category, inbox, options).get();
        add(category + "-1", "Shipped");
        assertTypes(inbox.take(2), paid, "Shipped");
        rest.stop();
    }

    static void testFiltersSelectByTypeAndByStream() throws Exception {
        String category = unique("Order");
        Position after = add(unique("Other-"), "Marker");
        add(category + "-1", "Placed");
        add(unique("Other-"), "Shipped");
        add(category + "-2", "Paid");
        assertSelects(after, SubscriptionFilter.newBuilder().withEventTypeRegularExpression("^P.*d$"), "Placed", "Paid");
        assertSelects(after, SubscriptionFilter.newBuilder().addEventTypePrefix("P"), "Placed", "Paid");
        assertSelects(after, SubscriptionFilter.newBuilder().addStreamNamePrefix(category), "Placed", "Paid");
        assertSelects(after, SubscriptionFilter.newBuilder().withStreamNameRegularExpression("^(?!Order.*-1$)"), "Shipped", "Paid");
    }

    static void assertSelects(Position after, SubscriptionFilterBuilder filter, String... types) throws Exception {
        var inbox = new Inbox();
        var options = SubscribeToAllOptions.get().fromPosition(after).filter(filter.build());
        Subscription subscription = client.subscribeToAll(inbox, options).get();
        assertTypes(inbox.take(types.length), types);
        subscription.stop();
    }

    static void testMetadataAndDeletionTakeEffect() throws Exception {
        String stream = unique("Order-");
        append(stream, StreamState.any(), event("A"), event("B"));
        var metadata = new StreamMetadata();
        metadata.setTruncateBefore(1L);
        client.setStreamMetadata(stream, metadata).get();
        assertEqual(client.getStreamMetadata(stream).get().getTruncateBefore(), 1L);
        assertTypes(read(stream), "B");
        client.deleteStream(stream).get();
        failure(StreamNotFoundException.class, () -> read(stream));
        client.tombstoneStream(stream).get();
        failure(StreamDeletedException.class, () -> add(stream, "C"));
    }

    static void testAPersistentSubscriptionParksAndReplays() throws Exception {
        var groups = KurrentDBPersistentSubscriptionsClient.from(client);
        String stream = unique("Order-");
        var options = CreatePersistentSubscriptionToStreamOptions.get().fromStart().messageTimeoutInMs(600_000);
        groups.createToStream(stream, "billing", options).get();
        append(stream, StreamState.any(), event("A"), event("B"));

        var inbox = new Inbox();
        PersistentSubscription member = groups.subscribeToStream(stream, "billing", new PersistentSubscriptionListener() {
            @Override
            public void onEvent(PersistentSubscription subscription, int retries, ResolvedEvent event) {
                inbox.events.add(event);
            }
        }).get();
        List<ResolvedEvent> received = inbox.take(2);
        assertTypes(received, "A", "B");
        member.ack(received.get(0));
        member.nack(NackAction.Park, "later", received.get(1));
        untilItWorks(() -> groups.getInfoToStream(stream, "billing").get()
            .filter(info -> info.getStats().getParkedMessageCount() == 1).orElseThrow());
        groups.replayParkedMessagesToStream(stream, "billing").get();
        assertTypes(inbox.take(1), "B");
        member.stop();

        assertEqual(groups.listToStream(stream).get().stream().map(info -> info.getGroupName()).toList(), List.of("billing"));
        groups.deleteToStream(stream, "billing").get();
        assertEqual(groups.getInfoToStream(stream, "billing").get(), Optional.empty());
    }

    static void leaderTransfer() throws Exception {
        var groups = KurrentDBPersistentSubscriptionsClient.create(settings);
        var ended = new CompletableFuture<Throwable>();
        var listener = new PersistentSubscriptionListener() {
            @Override
            public void onCancelled(PersistentSubscription subscription, Throwable error) {
                ended.complete(error);
            }
        };
        groups.createToStream("Jobs-1", "workers").get();
        groups.subscribeToStream("Jobs-1", "workers", listener).get();
        assertEqual(new ProcessBuilder(System.getenv("ANNAL"), "cluster", "transfer").start().waitFor(), 0);
        ended.get(120, TimeUnit.SECONDS);
        untilItWorks(() -> groups.subscribeToStream("Jobs-1", "workers", listener).get());
    }

    static void failover() throws Exception {
        EventData before = event("Before"), after = event("After");
        WriteResult first = untilItWorks(() -> append("Order-1", StreamState.noStream(), before));
        assertEqual(ProcessHandle.of(Long.parseLong(System.getenv("LEADER_PID"))).orElseThrow().destroyForcibly(), true);
        assertEqual(untilItWorks(() -> append("Order-1", StreamState.noStream(), before)).toString(), first.toString());
        untilItWorks(() -> append("Order-1", StreamState.streamRevision(0), after));
        assertTypes(untilItWorks(() -> read("Order-1")), "Before", "After");
    }
}
