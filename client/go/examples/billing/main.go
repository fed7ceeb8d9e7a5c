// Billing is a service that charges usage within a credit limit, limits coupons across accounts, issues invoices by
// timer, collects them through a consumer group, keeps a ledger in PostgreSQL, and forgets customers on request.
// Any number of instances can run. It needs the variables ANNAL_URL and DATABASE_URL.
//
// usage: billing -provider URL [-listen ADDRESS] | billing -rebuild
package main

import (
	"context"
	"errors"
	"flag"
	"log"
	"net/http"
	"os"
	"os/signal"
	"syscall"

	annal "annal.example/annal.git/client/go"
	"github.com/jackc/pgx/v5/pgxpool"
	"golang.org/x/sync/errgroup"
)

var (
	listen   = flag.String("listen", "127.0.0.1:7280", "the address of the HTTP API")
	provider = flag.String("provider", "", "the URL of the payment provider")
	rebuild  = flag.Bool("rebuild", false, "empty the ledger, so that the running instances fill it again")
)

func main() {
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := serve(ctx); err != nil && !errors.Is(err, http.ErrServerClosed) {
		log.Fatal(err)
	}
}

func serve(ctx context.Context) error {
	store, err := annal.Open("", eventTypes)
	if err != nil {
		return err
	}
	defer store.Close()
	db, err := pgxpool.New(ctx, os.Getenv("DATABASE_URL"))
	if err != nil {
		return err
	}
	defer db.Close()
	billing, ledger := Billing{store, Provider(*provider)}, NewLedger(store, db)
	if *rebuild {
		return ledger.Rebuild(ctx)
	} else if *provider == "" {
		return errors.New("-provider is required")
	}

	server := &http.Server{Addr: *listen, Handler: Routes(billing, ledger)}
	serving, stopServing := context.WithCancel(context.Background()) // the last requests still wait for the ledger
	tasks, ctx := errgroup.WithContext(ctx)
	tasks.Go(func() error { return billing.RunPeriods(ctx) })
	tasks.Go(func() error { return billing.RunPayments(ctx) })
	tasks.Go(func() error { return ledger.Run(serving) })
	tasks.Go(func() error { <-ctx.Done(); defer stopServing(); return server.Shutdown(context.Background()) })
	tasks.Go(server.ListenAndServe)
	return tasks.Wait()
}
