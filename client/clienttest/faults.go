package clienttest

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/wire"
)

// Request is a type of client request.
type Request string

// The request types that faults can be injected into. One request may cover several messages.
const (
	Send    Request = "send"
	Receive Request = "receive" // includes starting a subscription; running subscriptions are not affected
	Ack     Request = "ack"
	Nack    Request = "nack"
	Extend  Request = "extend"
	Create  Request = "create" // creating mailboxes
	Piece   Request = "piece"  // fetching a piece of a large message
	Purge   Request = "purge"  // includes the count with which a purge begins
)

// requestTypes has the names of the types in the protocol.
var requestTypes = map[Request][]string{
	Send:    {"send", "fanout"},
	Receive: {"pull", "subscribe", "pattern_subscribe"},
	Ack:     {"ack", "ack_many", "ack_receipts"},
	Nack:    {"nack"},
	Extend:  {"extend"},
	Create:  {"mailbox_create", "mailbox_ensure"},
	Piece:   {"piece_get"},
	Purge:   {"mailbox_purge"},
}

// Fault describes which requests fail, and how. Set exactly one of Code and LoseAnswer.
type Fault struct {
	On Request
	// Code rejects the request with this error code, without executing it. It must be a code that nodes return. The
	// client reacts as in production: after a retryable code such as [client.CodeFull], it retries until its context is
	// done.
	Code client.Code
	// LoseAnswer simulates a lost reply. The request is executed, but the client gets a timeout with an unknown
	// outcome.
	LoseAnswer bool
	// Identity limits the fault to the clients of one identity.
	Identity string
	// Times is the number of requests that fail. If it is 0, all matching requests fail.
	Times int
}

// Inject injects a fault into the requests of the cluster's clients in this process. The returned function removes the
// fault and returns the number of requests that it affected. If several faults match a request, the oldest applies.
func (c *Cluster) Inject(f Fault) (end func() int) {
	c.t.Helper()
	code, err := f.wireCode()
	c.must(err, "Inject")
	return c.faults.add(&activeFault{Fault: f, code: code})
}

// wireCode checks the fault, and returns the error code with which the nodes refuse the request.
func (f Fault) wireCode() (wire.Code, error) {
	switch {
	case requestTypes[f.On] == nil:
		return 0, errors.New("set On to the request that should fail, such as clienttest.Send")
	case f.Times < 0:
		return 0, errors.New("the value of Times must not be negative")
	case f.LoseAnswer == (f.Code != ""):
		return 0, errors.New("set either Code or LoseAnswer")
	case f.LoseAnswer && f.On == Receive:
		return 0, errors.New("deliveries cannot be lost: to redeliver a message, expire its lease with Advance")
	case f.LoseAnswer:
		return wire.CodeTimeout, nil
	case f.Code == client.CodeUnreachable:
		return 0, errors.New("nodes never return CodeUnreachable: use Kill")
	}
	for code := wire.CodeOK + 1; int(code) < wire.Codes(); code++ {
		if code.String() == string(f.Code) {
			return code, nil
		}
	}
	return 0, fmt.Errorf("nodes never return the code %q", string(f.Code))
}

type activeFault struct {
	Fault
	code wire.Code
	hits int
}

type faults struct {
	mu     sync.Mutex
	active []*activeFault
}

// add activates a fault. end deactivates it, and returns how many requests it has hit.
func (all *faults) add(f *activeFault) (end func() int) {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.active = append(all.active, f)
	return func() int {
		all.mu.Lock()
		defer all.mu.Unlock()
		all.active = slices.DeleteFunc(all.active, func(other *activeFault) bool { return other == f })
		return f.hits
	}
}

// take finds the first active fault that applies to a request, and counts the hit. It returns the code with which
// the request fails, and whether the node carries it out and only loses the answer.
func (all *faults) take(principal string, request uint8) (code uint16, done bool) {
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, f := range all.active {
		if slices.Contains(requestTypes[f.On], wire.Type(request).String()) &&
			(f.Identity == "" || f.Identity == principal) && (f.Times == 0 || f.hits < f.Times) {
			f.hits++
			return uint16(f.code), f.LoseAnswer
		}
	}
	return 0, false
}
