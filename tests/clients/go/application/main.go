// An application for the network faults, like tests/faults/applications/application.py.
//
// usage: application URL PAUSE_MS ROLE...
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"syscall"
	"time"
	"unsafe"

	annal "annal.example/annal.git/client/go"
)

// monotonicSeconds reads the clock that the runner uses. Go exposes only differences of it.
func monotonicSeconds() float64 {
	const clockMonotonic = 1
	var now syscall.Timespec
	syscall.Syscall(syscall.SYS_CLOCK_GETTIME, clockMonotonic, uintptr(unsafe.Pointer(&now)), 0)
	return float64(now.Nano()) / 1e9
}

func play(url string, pause time.Duration, number int, role string) error {
	report := func(version uint64) { fmt.Printf("%d %d %f\n", number, version, monotonicSeconds()) }
	if strings.HasPrefix(role, "follower-") {
		url += "&read_from=follower"
	}
	client, err := annal.Open(url)
	if err != nil {
		return err
	}
	ctx := context.Background()
	switch {
	case role == "consumer":
		group := annal.Group{Name: "go", Query: annal.Streams("Source-1"), Lease: 3 * time.Second}
		return client.RunGroup(ctx, group, func(_ context.Context, e annal.Event, _ *annal.Output) error {
			report(e.Version)
			return nil
		})
	case strings.HasSuffix(role, "subscriber"):
		for batch, err := range client.SubscribeStream(ctx, "Source-1") {
			if err != nil {
				return err
			}
			for _, e := range batch.Events {
				report(e.Version)
			}
		}
	}
	for ; ; time.Sleep(pause) {
		if role == "writer" {
			stream := fmt.Sprint("Go-", number)
			result, err := client.Append(ctx, []annal.NewEvent{{Stream: stream, Type: "Written", Data: strings.Repeat("x", 2000)}})
			if err != nil {
				log.Print(err)
			} else {
				report(result.Versions[stream])
			}
			continue
		}
		for e, err := range client.ReadStream(ctx, "Source-1", annal.Backward(), annal.Limit(1)) {
			if err != nil {
				log.Print(err)
			} else {
				report(e.Version)
			}
		}
	}
}

func main() {
	pause, err := time.ParseDuration(os.Args[2] + "ms")
	if err != nil {
		log.Fatal(err)
	}
	for number, role := range os.Args[3:] {
		go func() { log.Fatal(role, ": ", play(os.Args[1], pause, number, role)) }()
	}
	select {}
}
