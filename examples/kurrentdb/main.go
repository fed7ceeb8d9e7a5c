// Appends an event with KurrentDB's Go client, and reads it back.
package main

import (
	"context"
	"crypto/rand"
	"fmt"

	"github.com/kurrent-io/KurrentDB-Client-Go/kurrentdb"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func main() {
	settings := must(kurrentdb.ParseConnectionString("kurrentdb://127.0.0.1:7001?tls=false"))
	client := must(kurrentdb.NewClient(settings))
	defer client.Close()

	ctx, stream := context.Background(), "Order-"+rand.Text()
	placed := kurrentdb.EventData{EventType: "OrderPlaced", ContentType: kurrentdb.ContentTypeJson, Data: []byte(`{"total": 12}`)}
	must(client.AppendToStream(ctx, stream, kurrentdb.AppendToStreamOptions{StreamState: kurrentdb.NoStream{}}, placed))

	events := must(client.ReadStream(ctx, stream, kurrentdb.ReadStreamOptions{}, 1))
	defer events.Close()
	event := must(events.Recv()).Event
	fmt.Println(event.EventNumber, event.EventType)
}
