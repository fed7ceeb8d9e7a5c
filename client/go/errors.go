package annal

import (
	"context"
	"errors"
	"fmt"
)

// A Code identifies a kind of [Error]. Codes are the targets for [errors.Is]:
//
//	if errors.Is(err, annal.ErrWrongExpectedVersion) { … }
type Code string

func (c Code) Error() string { return "annal: " + string(c) }

// The codes of errors that the client itself detects.
const (
	ErrUnreachable Code = "UNREACHABLE" // no node responded, or none had a trusted certificate
	ErrCanceled    Code = "CANCELED"    // the context was canceled; the error also matches [context.Canceled]
	ErrClosed      Code = "CLOSED"      // the client is closed
	ErrOtherStore  Code = "OTHER_STORE" // the store was restored or recreated, so earlier positions are meaningless
	ErrProtocol    Code = "PROTOCOL"    // a response is corrupt

	// ErrStreamTruncated means that a decision would lack the first events of a stream. See [Partial].
	ErrStreamTruncated Code = "STREAM_TRUNCATED"
	// ErrUnknownType means that an event's type is not among those of [WithTypes].
	ErrUnknownType Code = "UNKNOWN_EVENT_TYPE"
	// ErrEventData means that an event's data does not fit its registered type.
	ErrEventData Code = "EVENT_DATA"
	// ErrNeedsRebuild means that a read model's rows could differ from those that a rebuild would give.
	ErrNeedsRebuild Code = "NEEDS_REBUILD"
)

var (
	// ErrOutcomeUnknown matches the error of a write that may have been stored, or may still be.
	ErrOutcomeUnknown = errors.New("annal: the outcome of the write is unknown")

	// ErrUnavailable matches the errors of an outage or of overload, after which the same call can succeed.
	ErrUnavailable = errors.New("annal: the cluster is unavailable")
)

// An Error is a failure that a node or the client has reported.
type Error struct {
	Code    Code
	Message string

	// OutcomeUnknown is true if the write may have been stored, or may still be.
	OutcomeUnknown bool
	// Unconfirmed holds the events of such a [Client.Append], with their IDs. Append them again, with the same options,
	// to store them exactly once. It is nil for a decision, whose events must not be stored without their condition.
	Unconfirmed []NewEvent

	// Violations lists the expectations that have failed, for [ErrWrongExpectedVersion].
	Violations []Violation
	// Conflicts holds up to 64 KiB of the events that have caused [ErrWrongExpectedVersion] or [ErrConditionFailed],
	// as they are stored.
	Conflicts []Event
	// Fields holds the node's error as the protocol reference describes it, with the types that [Client.Call] uses.
	Fields map[string]any

	cause error
}

// A Violation is an expectation of an append that a stream did not meet.
type Violation struct {
	Stream string
	Actual uint64 // the stream's version, or 0 if it has never had an event
	State  string // "none", "live", "deleted" or "tombstoned"

	passed bool // the stream is beyond the expected version, which is permanent
}

func (e *Error) Error() string {
	text := fmt.Sprintf("annal: %s (%s)", e.Message, string(e.Code))
	if e.OutcomeUnknown {
		text += "; the write may have been stored"
	}
	return text
}

// Is reports whether target is the error's code, or is [ErrOutcomeUnknown] or [ErrUnavailable] and applies.
func (e *Error) Is(target error) bool {
	switch target {
	case ErrOutcomeUnknown:
		return e.OutcomeUnknown
	case ErrUnavailable:
		return e.isTransient()
	}
	return target == e.Code
}

// Unwrap returns the underlying error, such as [context.DeadlineExceeded], or nil.
func (e *Error) Unwrap() error { return e.cause }

func (e *Error) isTransient() bool {
	if e.Fields["reason"] == "groups" { // waiting does not lift that limit
		return false
	}
	switch e.Code {
	case ErrUnreachable, ErrTimeout, ErrNoLeader, ErrNotLeader, ErrNotReady, ErrOverloaded, ErrShuttingDown:
		return true
	}
	return false
}

func (e *Error) text(field string) string {
	text, _ := e.Fields[field].(string)
	return text
}

func (e *Error) number(field string) uint64 {
	number, _ := toUint(e.Fields[field])
	return number
}

// clone returns a copy that the caller may change. Several calls can fail for one cause.
func (e *Error) clone() *Error {
	copied := *e
	return &copied
}

// newError formats the message like [fmt.Errorf], and so can wrap a cause.
func newError(code Code, format string, args ...any) *Error {
	err := fmt.Errorf(format, args...)
	return &Error{Code: code, Message: err.Error(), cause: errors.Unwrap(err)}
}

func invalid(format string, args ...any) *Error { return newError(ErrInvalidArgument, format, args...) }

func corrupt(cause error) *Error {
	return newError(ErrProtocol, "the node sent a message that is not part of the annal protocol: %w", cause)
}

func closed() *Error { return newError(ErrClosed, "the client is closed") }

func otherStore() *Error {
	return newError(ErrOtherStore, "the store was restored or recreated; start from a position of the current store")
}

func narrowed() *Error {
	return newError(ErrAccessDenied, "the account is not allowed to read all streams that the query can match, "+
		"so events would be missed; limit the query to readable categories or streams, or extend the grant")
}

// contextError describes the end of a context.
func contextError(ctx context.Context) *Error {
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return newError(ErrTimeout, "%w", ctx.Err())
	}
	return newError(ErrCanceled, "%w", ctx.Err())
}

// asError returns the *Error in err's chain, or an empty one, so that callers can examine its fields at once.
func asError(err error) *Error {
	if found, ok := errors.AsType[*Error](err); ok {
		return found
	}
	return &Error{}
}

// decodeError decodes the error of a response, or of a notification that ends a subscription or connection.
func decodeError(raw []byte) *Error {
	r := decodeRecord(raw, []Event{})
	e := &Error{Code: Code(r.text("code")), Fields: r.fields, Conflicts: r.events}
	e.Message = e.text("message")
	e.OutcomeUnknown = e.Code == ErrTimeout && e.text("outcome") != "none"
	violations, _ := r.fields["violations"].([]any)
	for _, item := range violations {
		v := &Error{}
		v.Fields, _ = item.(map[string]any)
		expected, isVersion := toUint(v.Fields["expected"])
		actual := v.number("actual")
		e.Violations = append(e.Violations,
			Violation{Stream: v.text("stream"), Actual: actual, State: v.text("state"), passed: isVersion && expected < actual})
	}
	if r.err != nil {
		return corrupt(r.err)
	}
	return e
}
