// The driver for a JetStream pull consumer (driver.py describes the commands). Each worker is a goroutine with its own
// connection.
package main

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"log"
	"math/rand"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	streams     = 10000
	eventBytes  = 256
	inFlightMax = 1024
	wait        = 500 * time.Millisecond
	retryAfter  = time.Second // for a request that got no response
	stall       = time.Minute
	groupName   = "workers"
)

var (
	ctx     = context.Background()
	servers []string
	admin   jetstream.JetStream
)

type session struct {
	name      string
	batch     int
	isLive    bool
	delay     time.Duration
	stream    jetstream.Stream
	group     jetstream.Consumer
	producer  jetstream.JetStream
	clients   []jetstream.JetStream
	consumers []jetstream.Consumer
	appended  int
	stops     atomic.Bool
	running   sync.WaitGroup

	lock        sync.Mutex // for the rest
	seen        []bool
	handled     int
	trace       []byte
	lastAckNs   int64
	unconfirmed int
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

// retry repeats an administrative request, which fails while a stream or consumer has no leader.
func retry[T any](request func() (T, error)) T {
	for end := time.Now().Add(stall); ; time.Sleep(100 * time.Millisecond) {
		if value, err := request(); err == nil || time.Now().After(end) {
			return must(value, err)
		}
	}
}

// connect prefers the server with this name, such as n0.
func connect(server string) jetstream.JetStream {
	urls := servers[must(strconv.Atoi(server[1:]))] + "," + strings.Join(servers, ",")
	connection := must(nats.Connect(urls, nats.DontRandomize(), nats.MaxReconnects(-1),
		nats.ReconnectWait(50*time.Millisecond)))
	return must(jetstream.New(connection, jetstream.WithPublishAsyncMaxPending(2*inFlightMax),
		jetstream.WithPublishAsyncTimeout(stall)))
}

func (s *session) addConsumer(name, subject string, leaseMs int) jetstream.Consumer {
	return retry(func() (jetstream.Consumer, error) {
		return s.stream.CreateOrUpdateConsumer(ctx, jetstream.ConsumerConfig{
			Durable: name, FilterSubject: subject, AckPolicy: jetstream.AckExplicitPolicy, Replicas: 3,
			AckWait: time.Duration(leaseMs) * time.Millisecond, MaxAckPending: 8192,
			DeliverPolicy: jetstream.DeliverNewPolicy})
	})
}

func open(name string, groups, workers, batch, leaseMs int, mode string) *session {
	s := &session{name: name, batch: batch, isLive: mode == "live" || mode == "timers"}
	s.stream = retry(func() (jetstream.Stream, error) {
		return admin.CreateOrUpdateStream(ctx, jetstream.StreamConfig{
			Name: name, Subjects: []string{name + ".>"}, Replicas: 3, Storage: jetstream.FileStorage,
			AllowMsgSchedules: mode == "timers"})
	})
	s.producer = connect(s.stream.CachedInfo().Cluster.Leader)
	if groups == 0 {
		return s
	}
	filter := ""
	if mode == "timers" {
		filter = name + ".*" // without the schedules themselves
	}
	s.group = s.addConsumer(groupName, filter, leaseMs)
	leader := s.info().Cluster.Leader
	for range workers {
		client := connect(leader)
		s.clients = append(s.clients, client)
		s.consumers = append(s.consumers, must(client.Consumer(ctx, name, groupName)))
	}
	return s
}

func (s *session) info() *jetstream.ConsumerInfo {
	return retry(func() (*jetstream.ConsumerInfo, error) { return s.group.Info(ctx) })
}

func (s *session) handle(data []byte) {
	now := time.Now().UnixNano()
	number := int(binary.LittleEndian.Uint64(data))
	s.lock.Lock()
	defer s.lock.Unlock()
	for len(s.seen) <= number {
		s.seen = append(s.seen, false)
	}
	if !s.seen[number] {
		s.seen[number] = true
		s.handled++
	}
	s.trace = binary.LittleEndian.AppendUint64(append(s.trace, data[:16]...), uint64(now))
}

// confirm acknowledges a message and waits for the response. The server handles a connection's acks in order, so the
// response also covers the earlier ones.
func (s *session) confirm(message jetstream.Msg) {
	var err error
	for end := time.Now().Add(stall); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		attempt, cancel := context.WithTimeout(ctx, retryAfter)
		err = message.DoubleAck(attempt)
		cancel()
		if err == nil {
			break
		}
	}
	s.lock.Lock()
	defer s.lock.Unlock()
	s.lastAckNs = time.Now().UnixNano()
	if err != nil {
		s.unconfirmed++
	}
}

// consume waits for one confirmation per batch. With live traffic, a batch ends when no message is buffered.
func (s *session) consume(consumer jetstream.Consumer) {
	defer s.running.Done()
	for !s.stops.Load() {
		batch, err := consumer.Fetch(s.batch, jetstream.FetchMaxWait(wait))
		if err != nil {
			time.Sleep(10 * time.Millisecond)
			continue
		}
		var last jetstream.Msg
		for message := range batch.Messages() {
			if last != nil {
				_ = last.Ack() // a lost ack shows as a duplicate or as a pending event
			}
			s.handle(message.Data())
			last = message
			if s.isLive && len(batch.Messages()) == 0 {
				s.confirm(last)
				last = nil
			}
		}
		if last != nil {
			s.confirm(last)
		} else if batch.Error() != nil {
			time.Sleep(10 * time.Millisecond)
		}
	}
}

func (s *session) nextMessage() *nats.Msg {
	data := make([]byte, eventBytes)
	for at := 16; at < eventBytes; at += 8 {
		binary.LittleEndian.PutUint64(data[at:], rand.Uint64())
	}
	binary.LittleEndian.PutUint64(data, uint64(s.appended))
	binary.LittleEndian.PutUint64(data[8:], uint64(time.Now().UnixNano()))
	s.appended++
	subject := s.name + "." + strconv.Itoa((s.appended-1)%streams)
	if s.delay == 0 {
		return &nats.Msg{Subject: subject, Data: data}
	}
	// A subject holds one schedule.
	return &nats.Msg{Subject: s.name + ".at." + strconv.Itoa(s.appended), Data: data, Header: nats.Header{
		"Nats-Schedule":        {"@at " + time.Now().Add(s.delay).UTC().Format(time.RFC3339Nano)},
		"Nats-Schedule-Target": {subject}}}
}

func (s *session) fill(count int) {
	futures := make([]jetstream.PubAckFuture, inFlightMax)
	for i := range count + inFlightMax {
		future := &futures[i%inFlightMax]
		if *future != nil {
			select {
			case <-(*future).Ok():
			case err := <-(*future).Err():
				log.Fatal("publish: ", err)
			}
			*future = nil
		}
		if i < count {
			*future = must(s.producer.PublishMsgAsync(s.nextMessage()))
		}
	}
}

// publish repeats a message until it is acknowledged. The server recognizes repetitions by their ID.
func (s *session) publish(message *nats.Msg, id string) {
	retry(func() (*jetstream.PubAck, error) {
		attempt, cancel := context.WithTimeout(ctx, retryAfter)
		defer cancel()
		return s.producer.PublishMsg(attempt, message, jetstream.WithMsgID(id), jetstream.WithRetryAttempts(0))
	})
}

func (s *session) appendAtRate(count, rate int) {
	var publishing sync.WaitGroup
	slots := make(chan struct{}, inFlightMax)
	begun := time.Now()
	for i := range count {
		time.Sleep(time.Until(begun.Add(time.Duration(i) * time.Second / time.Duration(rate))))
		slots <- struct{}{}
		id, message := strconv.Itoa(s.appended), s.nextMessage()
		publishing.Go(func() {
			s.publish(message, id)
			<-slots
		})
	}
	publishing.Wait()
}

func (s *session) await(count int) {
	for before, progress := 0, time.Now(); before < count && time.Since(progress) < stall; {
		time.Sleep(5 * time.Millisecond)
		s.lock.Lock()
		if s.handled > before {
			before, progress = s.handled, time.Now()
		}
		s.lock.Unlock()
	}
}

func (s *session) addIdle(count int) {
	var creating sync.WaitGroup
	const creators = 16
	for first := range creators {
		creating.Go(func() {
			for i := first; i < count; i += creators {
				name := "idle" + strconv.Itoa(i)
				s.addConsumer(name, s.name+"."+name, 30000)
			}
		})
	}
	creating.Wait()
}

func (s *session) close() {
	for _, client := range append(s.clients, s.producer) {
		client.Conn().Close()
	}
	patient, cancel := context.WithTimeout(ctx, stall)
	defer cancel()
	check(admin.DeleteStream(patient, s.name))
}

func main() {
	log.SetFlags(0)
	if len(os.Args) != 2 {
		log.Fatalf("usage: %s HOST:PORT,HOST:PORT,HOST:PORT", os.Args[0])
	}
	servers = strings.Split(os.Args[1], ",")
	admin = connect("n0")
	var s *session
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); fmt.Println() {
		words := strings.Split(lines.Text(), "\t")
		number := func(i int) int { return must(strconv.Atoi(words[i])) }
		switch words[0] {
		case "open":
			s = open(words[1], number(2), number(3), number(4), number(5), words[6])
		case "start":
			s.stops.Store(false)
			for _, consumer := range s.consumers {
				s.running.Add(1)
				go s.consume(consumer)
			}
		case "append":
			if number(2) > 0 {
				s.appendAtRate(number(1), number(2))
			} else {
				s.fill(number(1))
			}
		case "await":
			s.await(number(1))
		case "stop":
			s.stops.Store(true)
			s.running.Wait()
			check(os.WriteFile(words[1], s.trace, 0o600))
			fmt.Print(s.lastAckNs, s.unconfirmed)
			s.trace, s.unconfirmed = nil, 0
		case "pending":
			info := s.info()
			fmt.Print(int(info.NumPending) + info.NumAckPending)
		case "leader":
			fmt.Print(s.info().Cluster.Leader[1:])
		case "delay":
			s.delay = time.Duration(number(1)) * time.Millisecond
		case "idle":
			s.addIdle(number(1))
		case "close":
			s.close()
		default:
			log.Fatal("unknown command: ", words[0])
		}
	}
}
