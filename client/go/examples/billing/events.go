package main

import annal "annal.example/annal.git/client/go"

// Personal data is in the stream Customer-ID, and on invoices. The stream Account-ID has only amounts.
type (
	CustomerRegistered struct {
		Name  string `json:"name"`
		Email string `json:"email"`
	}
	AccountOpened struct {
		CreditLimit int64 `json:"creditLimit"`
	}
	UsageCharged struct {
		Cents int64 `json:"cents"`
	}
	CouponRedeemed struct {
		Cents int64 `json:"cents"`
	}
	PeriodClosed struct {
		Cents int64 `json:"cents"`
	}
	InvoiceIssued struct {
		Account   string `json:"account"`
		Recipient string `json:"recipient"`
		Cents     int64  `json:"cents"`
	}
	CustomerForgotten struct{}
	InvoicePaid       struct {
		Invoice string `json:"invoice"`
		Cents   int64  `json:"cents"`
	}
)

var eventTypes = annal.WithTypes(
	annal.Type[CustomerRegistered]("CustomerRegistered"),
	annal.Type[AccountOpened]("AccountOpened"),
	annal.Type[CouponRedeemed]("CouponRedeemed"),
	annal.Type[PeriodClosed]("PeriodClosed"),
	annal.Type[InvoiceIssued]("InvoiceIssued"),
	annal.Type[InvoicePaid]("InvoicePaid"),
	annal.Type[CustomerForgotten]("CustomerForgotten"),
	usageCharged,
)

// The first release called this type UsageRecorded, and its field amount.
var usageCharged = annal.Type[UsageCharged]("UsageCharged").
	Formerly("UsageRecorded").WrittenAs("UsageCharged").
	Upcast(func(_ annal.Event, data map[string]any) error {
		if amount, ok := data["amount"]; ok {
			data["cents"] = amount
			delete(data, "amount")
		}
		return nil
	})
