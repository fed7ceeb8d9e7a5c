package main

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	annal "annal.example/annal.git/client/go"
	"annal.example/annal.git/client/go/annaltest"
	"github.com/jackc/pgx/v5/pgxpool"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func TestACustomerIsChargedInvoicedAndForgotten(t *testing.T) {
	if os.Getenv("DATABASE_URL") == "" {
		t.Skip("set DATABASE_URL to an empty PostgreSQL database")
	}
	ctx := t.Context()
	store := must(annal.Open(annaltest.NewNode(t).URL+"?timeout_ms=120000", eventTypes))
	t.Cleanup(store.Close)
	db := must(pgxpool.New(ctx, os.Getenv("DATABASE_URL")))
	t.Cleanup(db.Close)
	var payments sync.Map
	var attempts atomic.Int32
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		payments.Store(r.FormValue("key"), r.FormValue("account")+":"+r.FormValue("cents"))
		if attempts.Add(1) == 1 {
			w.WriteHeader(http.StatusBadGateway) // after it has taken the money
		}
	}))
	t.Cleanup(provider.Close)
	billing, ledger := Billing{store, Provider(provider.URL)}, NewLedger(store, db)
	var workers sync.WaitGroup
	t.Cleanup(workers.Wait)
	for _, run := range []func(context.Context) error{billing.RunPeriods, billing.RunPayments, ledger.Run} {
		workers.Go(func() {
			if err := run(ctx); err != nil {
				t.Error(err)
			}
		})
	}
	routes := Routes(billing, ledger)
	post := func(path, want string) {
		t.Helper()
		response := httptest.NewRecorder()
		routes.ServeHTTP(response, httptest.NewRequest("POST", "/accounts/"+path, nil))
		if got := fmt.Sprint(response.Code, " ", response.Body); !strings.HasPrefix(got, want) {
			t.Fatalf("%s gives %s, want %s", path, got, want)
		}
	}

	post("1?name=Ada&email=ada@example.org&cents=3000", `200 {"owed": 0,`)
	post("2?name=Eve&email=ada@example.org&cents=3000", "409")
	post("2?name=E%00ve&email=eve@example.org&cents=3000", "409")
	must(store.Append(ctx, []annal.NewEvent{{Stream: "Account-1", Type: "UsageRecorded", Data: map[string]int{"amount": 1000}}}))
	post("1/usage?request=a&cents=2000", `200 {"owed": 3000,`)
	post("1/usage?request=a&cents=2000", `200 {"owed": 3000,`)
	post("1/usage?request=b&cents=1", "409")
	post("1/coupons?coupon=spring", `200 {"owed": 2500,`)
	post("1/coupons?coupon=spring", "409")
	for id := 2; id <= couponUses; id++ {
		post(fmt.Sprint(id, "/coupons?coupon=spring"), "200")
	}
	post("9/coupons?coupon=spring", "409")

	annaltest.FireTimers(t, store, "Period", time.Now().Add(period))
	var paid uint64
	for batch, err := range store.Subscribe(ctx, annal.Types("InvoicePaid")) {
		if len(must(batch, err).Events) > 0 {
			paid = batch.Position
			break
		}
	}
	if got := must(Statement(ctx, ledger, "1", paid)); got != `{"owed": 0, "invoices": [["Ada", 2500]]}` {
		t.Fatal(got)
	}
	var collected []any
	for _, payment := range payments.Range {
		collected = append(collected, payment)
	}
	if fmt.Sprint(collected) != "[1:2500]" {
		t.Fatal(collected)
	}

	post("1/erasure", `200 {"owed": 0, "invoices": [["erased", 2500]]}`)
	post("7?name=Eve&email=ada@example.org&cents=3000", "200")
	post("7/erasure", `200 {"owed": 0, "invoices": []}`)
	if err := ledger.Rebuild(ctx); err != nil {
		t.Fatal(err)
	}
	post("1/usage?request=a&cents=2000", `200 {"owed": 0, "invoices": [["erased", 2500]]}`)
	post("1/usage?request=c&cents=7", `200 {"owed": 7, "invoices": [["erased", 2500]]}`)
}
