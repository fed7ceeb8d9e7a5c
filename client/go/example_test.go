package annal_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	annal "annal.example/annal.git/client/go"
)

// The examples find their cluster through ANNAL_URL.
func open() *annal.Client {
	client, err := annal.Open("")
	if err != nil {
		log.Fatal(err)
	}
	return client
}

func Example() {
	client, err := annal.Open("") // or "annal://db1:7001,db2:7001,db3:7001"
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	ctx := context.Background()

	type OrderPlaced struct {
		Total int `json:"total"`
	}
	events := []annal.NewEvent{{Stream: "Order-1", Type: "OrderPlaced", Data: OrderPlaced{Total: 12}}}
	if _, err := client.Append(ctx, events, annal.ExpectNoStream("Order-1")); err != nil {
		log.Fatal(err)
	}

	for event, err := range client.ReadStream(ctx, "Order-1") {
		if err != nil {
			log.Fatal(err)
		}
		var order OrderPlaced
		if err := event.Decode(&order); err != nil {
			log.Fatal(err)
		}
		fmt.Println(event.Version, event.Type, order.Total)
	}
	// Output: 1 OrderPlaced 12
}

func ExampleError() {
	client, ctx := open(), context.Background()
	defer client.Close()

	_, err := client.Append(ctx, []annal.NewEvent{{Stream: "Cart-1", Type: "Paid"}}, annal.ExpectVersion("Cart-1", 3))
	failure, _ := errors.AsType[*annal.Error](err)
	switch {
	case errors.Is(err, annal.ErrOutcomeUnknown):
		fmt.Println("append again later, with the same options:", failure.Unconfirmed)
	case errors.Is(err, annal.ErrWrongExpectedVersion):
		fmt.Println("the stream is at version", failure.Violations[0].Actual)
	}
	// Output: the stream is at version 0
}

func ExampleFailIfMatch() {
	client, ctx := open(), context.Background()
	defer client.Close()

	tags := []string{"email:ada@example.com"}
	for _, stream := range []string{"User-1", "User-2"} {
		events := []annal.NewEvent{{Stream: stream, Type: "Registered", Tags: tags}}
		_, err := client.Append(ctx, events, annal.FailIfMatch(annal.Tags(tags...), 0))
		fmt.Println(stream, "finds the address taken:", errors.Is(err, annal.ErrConditionFailed))
	}
	// Output:
	// User-1 finds the address taken: false
	// User-2 finds the address taken: true
}

func ExampleClient_Decide() {
	client, ctx := open(), context.Background()
	defer client.Close()

	errFull := errors.New("the course is full")
	tags := []string{"course:go"}
	for _, student := range []string{"ada", "bob", "eve"} {
		_, err := client.Decide(ctx, annal.Tags(tags...), func(history []annal.Event) ([]annal.NewEvent, error) {
			if len(history) >= 2 {
				return nil, errFull
			}
			return []annal.NewEvent{{Stream: "Student-" + student, Type: "Enrolled", Tags: tags}}, nil
		})
		fmt.Println(student, err)
	}
	// Output:
	// ada <nil>
	// bob <nil>
	// eve the course is full
}

func ExampleClient_Update() {
	client, ctx := open(), context.Background()
	defer client.Close()

	for _, amount := range []int{100, -70, -70} {
		_, err := client.Update(ctx, "Account-1", func(history []annal.Event) ([]annal.NewEvent, error) {
			balance := 0
			for _, event := range history {
				var booked int
				if err := event.Decode(&booked); err != nil {
					return nil, err
				}
				balance += booked
			}
			if balance+amount < 0 {
				return nil, fmt.Errorf("only %d is left", balance)
			}
			return []annal.NewEvent{{Stream: "Account-1", Type: "Booked", Data: amount}}, nil
		})
		fmt.Println(amount, err)
	}
	// Output:
	// 100 <nil>
	// -70 <nil>
	// -70 only 30 is left
}

func ExampleClient_Subscribe() {
	client, ctx := open(), context.Background()
	defer client.Close()
	if _, err := client.Append(ctx, []annal.NewEvent{{Stream: "Guest-1", Type: "Arrived", Data: "Ada"}}); err != nil {
		log.Fatal(err)
	}

	for batch, err := range client.Subscribe(ctx, annal.Categories("Guest")) {
		if err != nil {
			log.Fatal(err)
		}
		for _, event := range batch.Events {
			fmt.Println(event.Stream, event.Type)
			if _, err := client.DeleteStream(ctx, event.Stream); err != nil {
				log.Fatal(err)
			}
		}
		if change := batch.Lifecycle; change != nil && change.Kind == annal.Deleted {
			fmt.Println(change.Stream, change.Kind)
			break
		}
	}
	// Output:
	// Guest-1 Arrived
	// Guest-1 deleted
}

func ExampleClient_RunConsumer() {
	client := open()
	defer client.Close()
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	if _, err := client.Append(ctx, []annal.NewEvent{{Stream: "Signup-1", Type: "SignedUp"}}); err != nil {
		log.Fatal(err)
	}

	consumer := annal.Consumer{Name: "welcome", Query: annal.Types("SignedUp"), Retry: true}
	err := client.RunConsumer(ctx, consumer, func(ctx context.Context, event annal.Event, out *annal.Output) error {
		fmt.Println("welcome,", event.Stream)
		stop() // a service would keep running
		return nil
	})
	fmt.Println(err)
	// Output:
	// welcome, Signup-1
	// <nil>
}

func ExampleClient_RunGroup() {
	client := open()
	defer client.Close()
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	if _, err := client.Append(ctx, []annal.NewEvent{{Stream: "Parcel-1", Type: "Packed"}}); err != nil {
		log.Fatal(err)
	}

	group := annal.Group{Name: "labels", Query: annal.Types("Packed"), Concurrency: 4}
	err := client.RunGroup(ctx, group, func(ctx context.Context, event annal.Event, out *annal.Output) error {
		out.Append([]annal.NewEvent{{Stream: event.Stream, Type: "Labeled"}})
		stop() // a service would keep running
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(client.Count(context.Background(), annal.Types("Labeled")))
	// Output: 1 <nil>
}

func ExampleClient_HandleTimers() {
	client, ctx := open(), context.Background()
	defer client.Close()

	_, err := client.Append(ctx, []annal.NewEvent{
		{Stream: "Appointment-7", Type: "Scheduled"},
		annal.SetTimer("Reminder-7", time.Now().Add(24*time.Hour)),
	})
	if err != nil {
		log.Fatal(err)
	}

	err = client.HandleTimers(ctx, annal.Timers{Category: "Reminder"}, func(ctx context.Context, due annal.Event, out *annal.Output) error {
		out.Append([]annal.NewEvent{{Stream: "Appointment" + due.Stream[len("Reminder"):], Type: "Reminded"}})
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}
}

func ExampleClient_Call() {
	client, ctx := open(), context.Background()
	defer client.Close()
	if _, err := client.Append(ctx, []annal.NewEvent{{Stream: "Customer-7", Type: "Moved", Data: "Ulm"}}); err != nil {
		log.Fatal(err)
	}

	var info struct {
		State   string `json:"state"`
		Version uint64 `json:"version"`
	}
	err := client.Call(ctx, annal.MethodStreamInfo, annal.Params{"stream": "Customer-7"}, &info)
	fmt.Println(info.State, info.Version, err)
	// Output: live 1 <nil>
}

func ExampleTagOf() {
	fmt.Println(annal.TagOf("customer:", 7))
	// Output: customer:7 <nil>
}
