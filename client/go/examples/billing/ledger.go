package main

import (
	"context"

	annal "annal.example/annal.git/client/go"
	"annal.example/annal.git/client/go/annalpgx"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
)

func NewLedger(store *annal.Client, db *pgxpool.Pool) annalpgx.Model {
	return annalpgx.Model{
		Client: store, DB: db, Name: "ledger", Query: annal.Categories("Account", "Invoice"),
		Schema: `CREATE TABLE IF NOT EXISTS balances (stream text PRIMARY KEY, owed bigint);
		         CREATE TABLE IF NOT EXISTS invoices (stream text PRIMARY KEY, account text, recipient text, cents bigint)`,
		Tables: []string{"balances", "invoices"}, OnRemoval: annal.Replay,
		Apply: func(ctx context.Context, tx pgx.Tx, event annal.Event) (err error) {
			const add = "INSERT INTO balances VALUES ($1, $2) ON CONFLICT (stream) DO UPDATE SET owed = balances.owed + $2"
			switch e := event.Value.(type) {
			case UsageCharged:
				_, err = tx.Exec(ctx, add, event.Stream, e.Cents)
			case CouponRedeemed:
				_, err = tx.Exec(ctx, add, event.Stream, -e.Cents)
			case InvoicePaid:
				_, err = tx.Exec(ctx, add, event.Stream, -e.Cents)
			case InvoiceIssued:
				_, err = tx.Exec(ctx, "INSERT INTO invoices VALUES ($1, $2, $3, $4)", event.Stream, e.Account, e.Recipient, e.Cents)
			}
			return err
		},
	}
}

// Statement returns an account's debt and invoices as JSON, including every change up to a position, or for 0, every event.
func Statement(ctx context.Context, ledger annalpgx.Model, id string, position uint64) (statement string, err error) {
	if err := ledger.Wait(ctx, position); err != nil {
		return "", err
	}
	err = ledger.DB.QueryRow(ctx, `SELECT jsonb_build_object(
		'owed', (SELECT coalesce(sum(owed), 0) FROM balances WHERE stream = 'Account-' || $1),
		'invoices', ARRAY(SELECT jsonb_build_array(recipient, cents) FROM invoices WHERE account = $1 ORDER BY stream))::text`,
		id).Scan(&statement)
	return statement, err
}
