// One measurement of a Go client for tests/bench/clients/main.py.
//
// usage: bench annal|postgres WORKLOAD URL BATCH_FILE EVENTS
package main

import (
	"context"
	"encoding/json"
	"log"
	"os"
	"strconv"
	"syscall"
	"time"

	annal "annal.example/annal.git/client/go"

	"github.com/jackc/pgx/v5"
)

const (
	page      = 1000
	selection = "SELECT position, version, stream, type, data FROM events WHERE position > $1 ORDER BY position LIMIT $2"
)

type order struct {
	OrderID  string    `json:"order_id"`
	PlacedAt time.Time `json:"placed_at"`
	Customer struct {
		Name    string `json:"name"`
		Country string `json:"country"`
	} `json:"customer"`
	Lines []struct {
		SKU      string `json:"sku"`
		Quantity int    `json:"quantity"`
		Cents    int    `json:"cents"`
	} `json:"lines"`
	Total int `json:"total"`
}

// A workload handles count events, and returns the sum of their totals, or the number appended.
type workload func(count int) int

var ctx = context.Background()

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func annalWorkloads(url string, batch []order) map[string]workload {
	client := must(annal.Open(url))
	totalOf := func(event annal.Event) int {
		var o order
		check(event.Decode(&o))
		return o.Total
	}
	return map[string]workload{
		"read": func(count int) (sum int) {
			for event, err := range client.Read(ctx, annal.All(), annal.Limit(count)) {
				sum += totalOf(must(event, err))
			}
			return sum
		},
		"subscription": func(count int) (sum int) {
			for batch, err := range client.Subscribe(ctx, annal.All()) {
				for _, event := range must(batch, err).Events {
					sum += totalOf(event)
					if count--; count == 0 {
						return sum
					}
				}
			}
			return sum
		},
		"append": func(count int) (appended int) {
			for appended < count {
				stream := "Order-" + annal.NewID().String()
				events := make([]annal.NewEvent, len(batch))
				for i := range batch {
					events[i] = annal.NewEvent{Stream: stream, Type: "OrderPlaced", Data: &batch[i]}
				}
				appended += int(must(client.Append(ctx, events)).Versions[stream])
			}
			return appended
		},
	}
}

func postgresWorkloads(url string, batch []order) map[string]workload {
	conn := must(pgx.Connect(ctx, url))
	return map[string]workload{
		"read": func(count int) (sum int) {
			for after := 0; after < count; after += page {
				var position, version int64
				var stream, eventType string
				var o order
				rows := must(conn.Query(ctx, selection, after, min(page, count-after)))
				must(pgx.ForEachRow(rows, []any{&position, &version, &stream, &eventType, &o}, func() error {
					sum += o.Total
					o = order{}
					return nil
				}))
			}
			return sum
		},
		"append": func(count int) (appended int) {
			for appended < count {
				stream := "Order-" + annal.NewID().String()
				rows := pgx.CopyFromSlice(len(batch), func(i int) ([]any, error) {
					return []any{int64(i + 1), [16]byte(annal.NewID()), stream, "OrderPlaced", &batch[i]}, nil
				})
				appended += int(must(conn.CopyFrom(ctx, pgx.Identifier{"events"}, []string{"version", "id", "stream", "type", "data"}, rows)))
			}
			return appended
		},
	}
}

func cpuSeconds() float64 {
	var usage syscall.Rusage
	check(syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return float64(usage.Utime.Nano()+usage.Stime.Nano()) / 1e9
}

func main() {
	var batch []order
	check(json.Unmarshal(must(os.ReadFile(os.Args[4])), &batch))
	workloads := annalWorkloads
	if os.Args[1] == "postgres" {
		workloads = postgresWorkloads
	}
	work, events := workloads(os.Args[3], batch)[os.Args[2]], must(strconv.Atoi(os.Args[5]))
	work(events / 10)
	begun := cpuSeconds()
	result := work(events)
	check(json.NewEncoder(os.Stdout).Encode(map[string]any{"seconds": cpuSeconds() - begun, "result": result}))
}
