// Package liar is a test double for a node. It listens on loopback with the certificate of a real node of a test
// cluster, passes requests on to that node, and falsifies the replies that one identity gets.
package liar

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"

	"github.com/sealmq/sealmq/client/conformance/internal/fields"
	"github.com/sealmq/sealmq/wire"
)

// A client that notices a lie may retry for ever. The double therefore ends a call by counting, which works at any
// speed: it tells a lie only maxTellings times, and refuses the requests of a type after maxRequests.
const (
	maxTellings = 4
	maxRequests = 16
)

// Config says what a [Node] stands in front of.
type Config struct {
	Dir     string // the directory that sealmq init has created
	Port    int    // the client port of its node n1, on loopback
	Subject string // the identity that is lied to
	Table   fields.Table
	// Observe is called with every request, and Fail with every field that the table lacks.
	Observe func(identity string, request wire.Message)
	Fail    func(error)
}

// Node is a running double.
type Node struct {
	Config
	listener net.Listener

	mu      sync.Mutex
	archive *archive
	links   map[*link]bool
	frozen  []string // the names of mailboxes
	call    Call
}

// Call is what has happened since [Node.BeginCall].
type Call struct {
	Replies []Reply     // the true ones
	Told    map[Lie]int // how many replies each lie has changed

	lies     []Lie
	requests map[wire.Type]int
}

// Address returns the address at which clients reach the double.
func (n *Node) Address() string { return n.listener.Addr().String() }

// Freeze makes the double confirm, and not pass on, all later changes to the settings and keys of the mailboxes that it
// knows. What a client does about one lie then does not affect the next one.
func (n *Node) Freeze() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, name := range n.archive.names {
		n.frozen = append(n.frozen, name)
	}
}

// BeginCall makes the double tell these lies, if any, until [Node.EndCall].
func (n *Node) BeginCall(lies []Lie) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.call = Call{Told: map[Lie]int{}, lies: lies, requests: map[wire.Type]int{}}
}

// EndCall ends the lies.
func (n *Node) EndCall() Call {
	n.mu.Lock()
	defer n.mu.Unlock()
	call := n.call
	n.call = Call{}
	return call
}

// takeRequest notes a request. It returns the double's own reply, or nil if the real node is to get the request.
func (n *Node) takeRequest(l *link, id uint32, request wire.Message) wire.Message {
	n.Observe(l.identity, request)
	n.mu.Lock()
	defer n.mu.Unlock()
	t := request.Type()
	switch t {
	case wire.TypeCredit, wire.TypePatternCredit, wire.TypeUnsubscribe, wire.TypePong: // They have no id of their own.
		return nil
	}
	l.about[id] = n.archive.subjectOf(request)
	if l.identity == n.Subject && len(n.call.Told) > 0 {
		n.call.requests[t]++
		if n.call.requests[t] > maxRequests {
			return &wire.Failure{Code: wire.CodeInternal}
		}
	}
	changes := t == wire.TypeMailboxSet || t == wire.TypeMailboxDelete || t == wire.TypeKeyringPut ||
		t == wire.TypeKeyRecordPublish
	if changes && (l.about[id] == "" || slices.Contains(n.frozen, l.about[id])) {
		return &wire.Done{}
	}
	return nil
}

// takeReply notes a reply of the real node, and returns what the client gets in its place.
func (n *Node) takeReply(l *link, id uint32, truth wire.Message) wire.Message {
	if truth.Type() == wire.TypePing { // It is the node's own request.
		return truth
	}
	fields.Walk(truth, truth, func(f fields.Field) {
		if !n.Table.Has(f) {
			n.Fail(fmt.Errorf("%s lacks %s %s", fields.Page, f.Message, f.Name))
		}
	})
	n.mu.Lock()
	defer n.mu.Unlock()
	reply := Reply{truth.Type(), l.about[id], truth.Append(nil)}
	defer n.archive.store(reply)
	if l.identity == n.Subject {
		reply = n.tellLies(reply)
	}
	// No reply, true or false, leads a client to another address than the double's.
	m := reply.decode()
	fields.Walk(m, m, func(f fields.Field) {
		if strings.HasSuffix(f.Name, ".address") && !f.Value.IsZero() {
			f.Value.SetString(n.Address())
		}
	})
	return m
}

func (n *Node) tellLies(reply Reply) Reply {
	n.call.Replies = append(n.call.Replies, reply)
	for _, l := range n.call.lies {
		if told := n.call.Told[l]; told == maxTellings || l.Once && told > 0 {
			continue
		}
		if lied, ok := n.archive.falsify(reply, l); ok {
			reply = lied
			n.call.Told[l]++
		}
	}
	return reply
}
