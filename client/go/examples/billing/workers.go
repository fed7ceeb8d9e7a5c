package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	annal "annal.example/annal.git/client/go"
)

// RunPeriods issues an invoice at the end of each period, and starts the next one.
func (b Billing) RunPeriods(ctx context.Context) error {
	timers := annal.Timers{Category: "Period", MaxAttempts: annal.NeverPark} // each conflict with a charge costs an attempt
	return b.Store.HandleTimers(ctx, timers, func(ctx context.Context, due annal.Event, out *annal.Output) error {
		out.Append([]annal.NewEvent{annal.SetTimer(due.Stream, time.Now().Add(period))})
		return b.invoice(ctx, strings.TrimPrefix(due.Stream, "Period-"), out)
	})
}

// invoice closes the period, on the condition that the account has not changed meanwhile.
func (b Billing) invoice(ctx context.Context, id string, out *annal.Output) error {
	account, version, err := accounts.Load(ctx, b.Store, "Account-"+id)
	if err != nil || account.Unbilled <= 0 {
		return err
	}
	recipient := "erased"
	for event, err := range b.Store.ReadStream(ctx, "Customer-"+id) {
		if err != nil {
			return err
		} else if customer, ok := event.Value.(CustomerRegistered); ok {
			recipient = customer.Name
		}
	}
	invoice := fmt.Sprintf("Invoice-%s-%d", id, account.Invoices+1)
	out.Append([]annal.NewEvent{
		{Stream: "Account-" + id, Data: PeriodClosed{account.Unbilled}},
		{Stream: invoice, Data: InvoiceIssued{id, recipient, account.Unbilled}, Tags: []string{"customer:" + id}},
	}, annal.ExpectVersion("Account-"+id, version))
	return nil
}

// RunPayments collects each invoice, and records its payment exactly once.
func (b Billing) RunPayments(ctx context.Context) error {
	group := annal.Group{Name: "payments", Query: annal.Categories("Invoice").Types("InvoiceIssued"), Concurrency: 4}
	return b.Store.RunGroup(ctx, group, func(ctx context.Context, event annal.Event, out *annal.Output) error {
		invoice, ok := event.Value.(InvoiceIssued)
		if !ok {
			return annal.Park("the invoice was erased")
		}
		out.Append([]annal.NewEvent{{Stream: "Account-" + invoice.Account, Data: InvoicePaid{event.Stream, invoice.Cents}}})
		return b.Collect(ctx, event.ID.String(), invoice.Account, invoice.Cents) // an error discards the output
	})
}
