package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"time"

	annal "annal.example/annal.git/client/go"
	"annal.example/annal.git/client/go/annalpgx"
)

// Routes responds to each request with the account's statement, which includes the request's own change.
func Routes(b Billing, ledger annalpgx.Model) http.Handler {
	mux := http.NewServeMux()
	route := func(pattern string, change func(r *http.Request, id string, cents int64) (annal.AppendResult, error)) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			cents, err := strconv.ParseInt(r.FormValue("cents"), 10, 32)
			if err != nil && r.Form.Has("cents") {
				http.Error(w, err.Error(), http.StatusBadRequest)
				return
			}
			stored, err := change(r, r.PathValue("id"), cents)
			if stored.Duplicate {
				stored.Position = 0 // the first request's position is old, so wait for the latest event instead
			}
			var statement string
			if err == nil {
				statement, err = Statement(r.Context(), ledger, r.PathValue("id"), stored.Position)
			}
			if err != nil {
				http.Error(w, err.Error(), statusOf(err))
				return
			}
			fmt.Fprintln(w, statement)
		})
	}
	route("GET /accounts/{id}", func(*http.Request, string, int64) (annal.AppendResult, error) {
		return annal.AppendResult{}, nil
	})
	route("POST /accounts/{id}", func(r *http.Request, id string, cents int64) (annal.AppendResult, error) {
		return b.Open(r.Context(), id, CustomerRegistered{r.FormValue("name"), r.FormValue("email")}, cents)
	})
	route("POST /accounts/{id}/usage", func(r *http.Request, id string, cents int64) (annal.AppendResult, error) {
		return b.Charge(r.Context(), id, r.FormValue("request"), cents)
	})
	route("POST /accounts/{id}/coupons", func(r *http.Request, id string, _ int64) (annal.AppendResult, error) {
		return b.Redeem(r.Context(), id, r.FormValue("coupon"))
	})
	route("POST /accounts/{id}/erasure", func(r *http.Request, id string, _ int64) (erased annal.AppendResult, err error) {
		erased.Position, err = b.Forget(r.Context(), id)
		return erased, err
	})
	mux.HandleFunc("GET /health", func(w http.ResponseWriter, _ *http.Request) {
		if err := b.Store.Health(); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	})
	return mux
}

func statusOf(err error) int {
	switch {
	case errors.Is(err, annal.ErrOutcomeUnknown), errors.Is(err, annal.ErrUnavailable):
		return http.StatusServiceUnavailable
	case errors.Is(err, ErrRejected), errors.Is(err, annal.ErrConditionFailed), errors.Is(err, annal.ErrWrongExpectedVersion):
		return http.StatusConflict
	case errors.Is(err, annal.ErrInvalidArgument):
		return http.StatusBadRequest
	}
	return http.StatusInternalServerError
}

// Provider returns a [Billing.Collect] that posts a form to a payment provider.
func Provider(address string) func(ctx context.Context, key, account string, cents int64) error {
	web := &http.Client{Timeout: 10 * time.Second}
	return func(_ context.Context, key, account string, cents int64) error {
		response, err := web.PostForm(address, url.Values{"key": {key}, "account": {account}, "cents": {fmt.Sprint(cents)}})
		if err != nil {
			return err
		}
		defer response.Body.Close()
		if response.StatusCode != http.StatusOK {
			return fmt.Errorf("the payment provider responded with %s", response.Status)
		}
		return nil
	}
}
