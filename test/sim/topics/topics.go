// Package topics checks the promises of a publish while subscribers come and go, mailboxes change their owners, leaders
// fail and answers are lost. Publishes follow one another within a second, so their copies leave before the listing.
//
// Nobody receives. Each mailbox is read once, just before it is deleted, and rules.go then judges the whole history.
package topics

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/test/sim/world"
)

// EventPrefix begins the names of the events of this package.
const EventPrefix = "topics: "

func declare(name string) world.Event { return world.Declare(EventPrefix + name) }

const (
	// The owners get a title for each of their mailboxes. The stranger may create the same ones, but never has a title.
	publisher, stranger = "shop", "eve"
	// callWithin is much longer than any fault, so no call may run out of time.
	callWithin = 30 * time.Second
)

var owners = []string{"ann", "bob"}

// A run is one schedule.
type run struct {
	world   *world.World
	ctx     context.Context
	clients map[string]*client.Client

	mu      sync.Mutex
	history history
}

// Configure lets every other seed run with credentials files, whose programs start without pins.
func Configure(c *world.Config) { c.Credentials = c.Seed%2 == 0 }

// Run plays the schedule of the world's seed, and fails the world with the first violation of each rule.
func Run(w *world.World) {
	r := &run{world: w, ctx: w.Context(), clients: map[string]*client.Client{}}
	for _, name := range append([]string{publisher, stranger}, owners...) {
		if !r.must("connect "+name, r.connect(name)) {
			return
		}
	}
	for _, play := range []func(){r.playRounds, r.withdrawTitle, r.exceedLimit} {
		if w.AwaitHealthy(r.ctx) {
			play()
		}
	}
	if err := r.history.judge(w.Count); err != nil {
		w.Failf("%v", err)
	} else if w.Err() == nil {
		w.Finish()
	}
}

// connect creates an identity with its grant, and signs no title.
func (r *run) connect(name string) error {
	id, err := r.world.NewIdentity(name, pki.Service)
	if err != nil {
		return err
	}
	grant := admin.GrantSpec{Subject: name, Actions: "manage", Resource: "news.>"}
	if name == publisher {
		grant.Actions = "send"
	}
	if err := r.world.Grant(r.ctx, name, "stat", "news.>"); err != nil { // This signs the name.
		return err
	}
	if _, _, err := admin.New(r.world.Admin()).EnsureGrant(r.ctx, grant); err != nil {
		return err
	}
	r.clients[name], err = id.Connect(r.ctx)
	return err
}

// must fails the world if there is an error, and reports whether there is none.
func (r *run) must(what string, err error) bool {
	if err != nil && r.ctx.Err() == nil {
		r.world.Failf("cannot %s: %v", what, err)
	}
	return err == nil
}

// subscribe creates a mailbox.
func (r *run) subscribe(name, owner string, settings ...client.Setting) *mailbox {
	ctx, cancel := context.WithTimeout(r.ctx, callWithin)
	defer cancel()
	b := &mailbox{name: name, owner: owner, copies: map[string]int{}}
	if owner != stranger {
		r.must("sign a title", r.world.Grant(ctx, owner, "manage", name))
	}
	_, err := r.clients[owner].EnsureMailboxes(ctx, client.MailboxSpec{Name: name, Settings: settings})
	r.must("create "+name, err)
	b.created = time.Now()
	r.world.Logf("created %v", b)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.history.mailboxes = append(r.history.mailboxes, b)
	return b
}

// unsubscribe notes the copies in a mailbox, and deletes it.
func (r *run) unsubscribe(b *mailbox) {
	ctx, cancel := context.WithTimeout(r.ctx, callWithin)
	defer cancel()
	b.readFrom = time.Now()
	for m, err := range r.clients[b.owner].Peek(ctx, client.PeekFilter{Mailbox: b.name}) {
		if !r.must("read "+b.name, err) || !r.must("open a copy in "+b.name, m.Err) {
			return
		}
		b.copies[string(m.Message.Body)]++
	}
	b.readUntil = time.Now()
	if err := r.clients[b.owner].DeleteMailbox(ctx, b.name); !errors.Is(err, client.CodeNotFound) { // It was a retry.
		r.must("delete "+b.name, err)
	}
	r.world.Logf("deleted %v with %d messages", b, len(b.copies))
}

// newPublication returns a message for a topic, with a body of its own.
func (r *run) newPublication(topic string) *publication {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := &publication{topic: topic, body: fmt.Sprint("message ", len(r.history.publications))}
	r.history.publications = append(r.history.publications, p)
	return p
}

// publish makes the call for a publication, and notes its result.
func (r *run) publish(p *publication, options ...client.SendOption) {
	ctx, cancel := context.WithTimeout(r.ctx, callWithin)
	defer cancel()
	p.began = time.Now()
	p.result, p.err = r.clients[publisher].Publish(ctx, p.topic, []byte(p.body), options...)
	p.ended = time.Now()
	r.world.Logf("%v", p)
}

// pause sleeps for a random time, and reports false if ctx has ended.
func pause(ctx context.Context, rng *rand.Rand, least, most time.Duration) bool {
	return world.Sleep(ctx, least+time.Duration(rng.Int64N(int64(most-least))))
}
