package main

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	annal "annal.example/annal.git/client/go"
)

const (
	period      = 30 * 24 * time.Hour
	couponCents = 500
	couponUses  = 5
)

var ErrRejected = errors.New("the request breaks a billing rule")

type Billing struct {
	Store *annal.Client
	// Collect charges an account at the payment provider, which ignores a key that it has seen before.
	Collect func(ctx context.Context, key, account string, cents int64) error
}

type Account struct {
	IsOpen      bool
	CreditLimit int64
	Owed        int64 // invoiced or not
	Unbilled    int64
	Invoices    int
}

func (a *Account) Apply(event annal.Event) error {
	switch e := event.Value.(type) {
	case AccountOpened:
		a.IsOpen, a.CreditLimit = true, e.CreditLimit
	case UsageCharged:
		a.Owed, a.Unbilled = a.Owed+e.Cents, a.Unbilled+e.Cents
	case CouponRedeemed:
		a.Owed, a.Unbilled = a.Owed-e.Cents, a.Unbilled-e.Cents
	case PeriodClosed:
		a.Unbilled, a.Invoices = a.Unbilled-e.Cents, a.Invoices+1
	case InvoicePaid:
		a.Owed -= e.Cents
	}
	return nil
}

var accounts = annal.Fold[Account]{Apply: (*Account).Apply, Snapshots: annal.SnapshotEvery(100, "account-v1")}

// Charge records usage within the credit limit. A repeated request is charged once.
func (b Billing) Charge(ctx context.Context, id, request string, cents int64) (annal.AppendResult, error) {
	return accounts.Update(ctx, b.Store, "Account-"+id, func(a Account) ([]annal.NewEvent, error) {
		if !a.IsOpen || cents <= 0 || cents > a.CreditLimit-a.Owed {
			return nil, ErrRejected
		}
		return []annal.NewEvent{{Data: UsageCharged{cents}}}, nil
	}, annal.RequestID(request))
}

// Redeem lets five accounts use a coupon, once each.
func (b Billing) Redeem(ctx context.Context, id, coupon string) (annal.AppendResult, error) {
	stream, tag := "Account-"+id, "coupon:"+coupon
	query := annal.Categories("Account").Tags(tag)
	return b.Store.Decide(ctx, query, func(uses []annal.Event) ([]annal.NewEvent, error) {
		if len(uses) >= couponUses || slices.ContainsFunc(uses, func(e annal.Event) bool { return e.Stream == stream }) {
			return nil, ErrRejected
		}
		return []annal.NewEvent{{Stream: stream, Data: CouponRedeemed{couponCents}, Tags: []string{tag}}}, nil
	})
}

// Open registers a customer, whose address must be unique, and starts the first billing period.
func (b Billing) Open(ctx context.Context, id string, customer CustomerRegistered, creditLimit int64) (annal.AppendResult, error) {
	if strings.Contains(customer.Name, "\x00") { // PostgreSQL would reject it, which stops the ledger
		return annal.AppendResult{}, ErrRejected
	}
	tag := "email:" + customer.Email
	return b.Store.Append(ctx, []annal.NewEvent{
		{Stream: "Customer-" + id, Data: customer, Tags: []string{tag}},
		{Stream: "Account-" + id, Data: AccountOpened{creditLimit}},
		annal.SetTimer("Period-"+id, time.Now().Add(period)),
	}, annal.ExpectNoStream("Customer-"+id), annal.FailIfMatch(annal.Categories("Customer").Tags(tag), 0))
}

// Forget erases a customer. The invoices must be kept, so they only lose the name.
func (b Billing) Forget(ctx context.Context, id string) (position uint64, err error) {
	erased, err := b.Store.Erase(ctx, annal.Streams("Customer-"+id), annal.Reason("the customer's request"))
	if err == nil { // an invoice that is being written with the name now conflicts, and is written again
		_, err = b.Store.Append(ctx, []annal.NewEvent{{Stream: "Account-" + id, Data: CustomerForgotten{}}})
	}
	if err != nil {
		return 0, err
	}
	invoices := annal.Categories("Invoice").Tags("customer:" + id)
	masked, err := b.Store.Mask(ctx, invoices, map[string]any{"data.recipient": "erased"})
	return max(erased.Position, masked.Position), err
}
