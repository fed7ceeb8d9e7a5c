// Sells each seat exactly once, with KurrentDB's Go client. It reads one seat per line, and prints who has it.
//
//	echo A1 | go run main.go Ada
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"math"
	"os"
	"time"

	"github.com/google/uuid"
	"github.com/kurrent-io/KurrentDB-Client-Go/kurrentdb"
)

// decide passes the events that match a query to decision, and appends the records that it returns.
// If another event matches by then, it starts again.
func decide(ctx context.Context, client *kurrentdb.Client, query string,
	decision func([]*kurrentdb.RecordedEvent) []kurrentdb.AppendRecord) error {
	view := "$query-" + query
	for {
		events, state, err := read(ctx, client, view)
		if err != nil {
			return err
		}
		records := decision(events)
		if len(records) == 0 {
			return nil
		}
		_, err = client.AppendRecords(ctx, records, kurrentdb.StreamStateCheck{Stream: view, ExpectedState: state})
		var conflict *kurrentdb.AppendConsistencyViolationError
		if !errors.As(err, &conflict) || conflict.Violations[0].Stream != view {
			return err
		}
	}
}

// read returns a view's events, and the state to expect: the revision of its last link, or no stream.
func read(ctx context.Context, client *kurrentdb.Client, view string) (
	events []*kurrentdb.RecordedEvent, state kurrentdb.StreamState, err error) {
	stream, err := client.ReadStream(ctx, view, kurrentdb.ReadStreamOptions{ResolveLinkTos: true}, math.MaxInt64)
	if err != nil {
		return nil, nil, err
	}
	defer stream.Close()
	for state = (kurrentdb.NoStream{}); ; {
		resolved, err := stream.Recv()
		if failure, _ := kurrentdb.FromError(err); err == nil {
			events, state = append(events, resolved.Event), resolved.OriginalStreamRevision()
		} else if errors.Is(err, io.EOF) || failure.IsErrorCode(kurrentdb.ErrorCodeResourceNotFound) {
			return events, state, nil
		} else {
			return nil, nil, err
		}
	}
}

// sell sells the seat to the customer if it is free, and returns who has it.
func sell(ctx context.Context, client *kurrentdb.Client, seat, customer string) (owner string, err error) {
	tags := "show:hamlet,seat:" + seat
	query := "category=Sale type=SeatSold tag=" + tags
	err = decide(ctx, client, query, func(sales []*kurrentdb.RecordedEvent) []kurrentdb.AppendRecord {
		if len(sales) > 0 {
			owner = sales[0].StreamID[len("Sale-"):]
			return nil
		}
		owner = customer
		data, _ := json.Marshal(map[string]string{"seat": seat})
		metadata, _ := json.Marshal(map[string]string{"annal.tags": tags})
		sold := kurrentdb.EventData{EventID: uuid.New(), EventType: "SeatSold",
			ContentType: kurrentdb.ContentTypeJson, Data: data, Metadata: metadata}
		return []kurrentdb.AppendRecord{{Stream: "Sale-" + customer, Record: sold}}
	})
	return owner, err
}

func main() {
	settings, err := kurrentdb.ParseConnectionString("kurrentdb://127.0.0.1:7001?tls=false")
	if err != nil {
		log.Fatal(err)
	}
	settings.Logger = kurrentdb.NoopLogging()
	// By default, the client closes permanently after about a second without a leader.
	settings.MaxDiscoverAttempts = math.MaxInt32
	client, err := kurrentdb.NewClient(settings)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()

	for seats := bufio.NewScanner(os.Stdin); seats.Scan(); {
		// A failed append may have been stored. Repeating sell is safe, because it then finds its own sale.
		for attempt := 1; ; attempt++ {
			ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
			owner, err := sell(ctx, client, seats.Text(), os.Args[1])
			cancel()
			if err == nil {
				fmt.Println(seats.Text(), owner)
				break
			} else if attempt == 60 {
				log.Fatal(err)
			}
			log.Println("retrying:", err)
			time.Sleep(500 * time.Millisecond)
		}
	}
}
