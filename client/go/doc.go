// Package annal is the Go client of annal, a replicated event store.
//
// [Open] returns a [Client], which all goroutines of a program share:
//
//	client, err := annal.Open("annal://db1:7001,db2:7001,db3:7001")
//	if err != nil {
//		return err
//	}
//	defer client.Close()
//
// With [WithTypes], events are appended and read as the application's structs.
//
// # Writing and reading
//
// [Client.Append] stores events atomically, with optional expectations and conditions. [Client.Update] and
// [Client.Decide] read events, call your function, and append its result unless the events have changed meanwhile.
// A [Fold] does that from a stream's snapshot.
// [Client.Read], [Client.ReadStream], [Client.Subscribe] and [Client.SubscribeStream] return iterators.
// [Client.Erase], [Client.Mask] and [Client.DeleteStream] remove data, and [Client.Call] sends any other method of the protocol.
//
// # Handling events
//
// [Client.RunConsumer] handles events in log order, in one instance at a time. [Client.RunGroup] shares them among
// many workers, and [Client.HandleTimers] handles the timers that [SetTimer] has set. All three store a handler's
// output exactly once. The package annalpgx keeps a read model in PostgreSQL, and [Client.Health] reports on all of them.
//
// # Deadlines and failover
//
// A call finds a working node and retries there, as long as that is safe. It gives up at its context's deadline or,
// if the context has none, after the URL's timeout_ms, which is five seconds by default. The client remains usable
// after any outage. Subscriptions and consumers keep trying until their context ends.
//
// A client reads its own writes on every node. Calls from different goroutines have no order.
//
// # Errors
//
// Test for an error's [Code] with [errors.Is], and get the details of an [Error] with [errors.As]. A write that has
// failed has stored nothing, unless its error matches [ErrOutcomeUnknown].
package annal
