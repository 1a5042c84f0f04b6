package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/test/sim/world"
	"github.com/sealmq/sealmq/wire"
)

const probeName = "probe"

// probe is the service with which faults test for progress and provoke writes. It is independent of the workload, whose
// operations may be anywhere when a fault strikes.
type probe struct {
	world    *world.World
	client   *client.Client
	passing  []string // a mailbox in each mail group, whose messages are consumed at once
	standing string   // a mailbox whose messages stay until the end, so that their bodies have to be relocated

	mu   sync.Mutex
	next int // numbers messages and mailboxes
	// confirmed has the messages of the standing mailbox whose sends succeeded, each with the cluster's incarnation.
	confirmed map[string]uint64
}

// newProbe creates the probe of a cluster that has or will have so many mail groups.
func newProbe(w *world.World, groups int) (*probe, error) {
	p := &probe{world: w, standing: probeName + ".standing", confirmed: map[string]uint64{}}
	for i := 0; len(p.passing) < groups; i++ {
		if name := fmt.Sprint(probeName, ".passing-", i); groupAmong(groups, name) == len(p.passing)+1 {
			p.passing = append(p.passing, name)
		}
	}
	if _, err := w.NewIdentity(probeName, pki.Service); err != nil {
		return nil, err
	}
	if err := w.Grant(w.Context(), probeName, "manage,send,receive", probeName+".>"); err != nil {
		return nil, err
	}
	return p, p.connect()
}

// connect gives the probe a new client, and creates its mailboxes or renews their keys. No fault may be active.
func (p *probe) connect() (err error) {
	if p.client, err = p.world.Identity(probeName).Connect(p.world.Context()); err != nil {
		return err
	}
	var specs []client.MailboxSpec
	for _, name := range p.mailboxes() {
		specs = append(specs, client.MailboxSpec{Name: name})
	}
	_, err = p.client.EnsureMailboxes(p.world.Context(), specs...)
	return err
}

func (p *probe) mailboxes() []string { return append(slices.Clone(p.passing), p.standing) }

// groupOf returns the number of a mailbox's mail group.
func (p *probe) groupOf(mailbox string) int { return groupAmong(p.world.Groups(), mailbox) }

func groupAmong(groups int, mailbox string) int {
	return 1 + int(wire.SlotOf(mailbox))*groups/wire.Slots
}

func (p *probe) number() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.next++
	return p.next
}

// body returns a body of at least the given size that no other message has.
func (p *probe) body(size int) []byte { return fmt.Appendf(nil, "%d%*s", p.number(), size, "") }

// retry calls try until it succeeds. If ctx is done first, it returns the last error.
func retry(ctx context.Context, try func() error) error {
	for {
		if err := try(); err == nil || !world.Sleep(ctx, 250*time.Millisecond) {
			return err
		}
	}
}

// pass sends a message to a mailbox, and consumes messages until that one has arrived.
func (p *probe) pass(ctx context.Context, mailbox string, size int) error {
	body := p.body(size)
	err := retry(ctx, func() error {
		_, err := p.client.Send(ctx, mailbox, body)
		return err
	})
	if err != nil {
		return fmt.Errorf("sending to %s: %w", mailbox, err)
	}
	return retry(ctx, func() error {
		got, err := p.client.Receive(ctx, mailbox, client.Max(100), client.Wait(time.Second))
		err = errors.Join(append(p.client.AckAll(ctx, got...), err)...)
		if err != nil || !slices.ContainsFunc(got, func(m *client.Message) bool { return bytes.Equal(m.Body, body) }) {
			return fmt.Errorf("the message has not been consumed from %s: %v", mailbox, err)
		}
		return nil
	})
}

// progress returns nil when the control group has stored a grant, and a message has passed through every mail group.
func (p *probe) progress(ctx context.Context) error {
	err := retry(ctx, func() error {
		spec := admin.GrantSpec{Subject: probeName, Actions: "stat", Resource: fmt.Sprint(probeName, ".", p.number())}
		_, _, err := admin.New(p.world.Admin()).EnsureGrant(ctx, spec)
		return err
	})
	if err != nil {
		return fmt.Errorf("adding a grant: %w", err)
	}
	// If a restored backup is older than a key epoch, sends fail until the owner has published new keys.
	err = retry(ctx, func() error {
		_, err := p.client.RenewKeys(ctx, probeName+".>")
		return err
	})
	if err != nil {
		return fmt.Errorf("renewing keys: %w", err)
	}
	for _, mailbox := range p.passing {
		if err := p.pass(ctx, mailbox, 0); err != nil {
			return err
		}
	}
	return nil
}

// keep sends a message to the standing mailbox, and remembers it if the send succeeds.
func (p *probe) keep(ctx context.Context, size int) bool {
	body, incarnation := p.body(size), p.world.Nodes()[0].Options().Incarnation
	if _, err := p.client.Send(ctx, p.standing, body); err != nil {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.confirmed[string(body)] = incarnation
	return true
}

// burst sends a few messages in quick succession, so that the nodes have writes under way. confirmed is closed at the
// instant at which one of them has succeeded, or after a few seconds. stop ends the burst, and may be called again.
func (p *probe) burst() (confirmed <-chan struct{}, stop func()) {
	const senders, sends = 2, 3
	ctx, cancel := context.WithTimeout(p.world.Context(), 3*time.Second)
	first, confirm := context.WithCancel(ctx)
	var sending sync.WaitGroup
	for range senders {
		sending.Go(func() {
			for i := 0; i < sends && p.keep(ctx, 0); i++ {
				confirm()
			}
		})
	}
	return first.Done(), func() {
		confirm()
		cancel()
		sending.Wait()
	}
}

// churn passes about so many bytes through the journals, between messages that stay. It gives up when ctx is done.
func (p *probe) churn(ctx context.Context, size int) {
	const each = world.SegmentBytes * 3 / 4
	for i := 0; i*each < size && ctx.Err() == nil; i++ {
		p.keep(ctx, 500)
		p.pass(ctx, p.passing[i%len(p.passing)], each)
	}
}

// fill creates a mailbox with so many messages, and returns its name and their bodies.
func (p *probe) fill(ctx context.Context, messages int) (mailbox string, bodies []string, err error) {
	mailbox = fmt.Sprint(probeName, ".filled-", p.number())
	_, err = p.client.CreateMailbox(ctx, mailbox)
	for err == nil && len(bodies) < messages {
		body := p.body(500)
		bodies = append(bodies, string(body))
		_, err = p.client.Send(ctx, mailbox, body)
	}
	return mailbox, bodies, err
}

// consume consumes a mailbox until all the given bodies have arrived.
func (p *probe) consume(ctx context.Context, mailbox string, bodies []string) error {
	return retry(ctx, func() error {
		got, err := p.client.Receive(ctx, mailbox, client.Max(100), client.Wait(time.Second))
		for _, m := range got {
			bodies = slices.DeleteFunc(bodies, func(body string) bool { return body == string(m.Body) })
		}
		if err = errors.Join(append(p.client.AckAll(ctx, got...), err)...); len(bodies) > 0 {
			return fmt.Errorf("%d messages have not arrived from %s: %v", len(bodies), mailbox, err)
		}
		return nil
	})
}

// interleave creates a mailbox for each size, and fills them in turn with the standing one. More than half of the
// traffic is consumed at once, so that the nodes relocate the rest. It returns the names of the new mailboxes.
func (p *probe) interleave(ctx context.Context, sizes ...int) (names []string, err error) {
	const rounds = 72
	for range sizes {
		name := fmt.Sprint(probeName, ".backlog-", p.number())
		if _, err := p.client.CreateMailbox(ctx, name); err != nil {
			return nil, err
		}
		names = append(names, name)
	}
	for range rounds {
		p.keep(ctx, 0)
		for i, name := range names {
			if _, err := p.client.Send(ctx, name, p.body(sizes[i])); err != nil {
				return nil, err
			}
		}
		if err := p.pass(ctx, p.passing[0], world.SegmentBytes/2); err != nil {
			return nil, err
		}
	}
	return names, nil
}

// trickle queues a message every 20 seconds for the given time. It returns an error unless all are stored, in order.
func (p *probe) trickle(ctx context.Context, lasts time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, 2*lasts)
	defer cancel()
	sender := p.client.Sender(p.passing[0], client.InFlight(1))
	var all []*client.Pending
	for began := time.Now(); time.Since(began) < lasts && ctx.Err() == nil; world.Sleep(ctx, 20*time.Second) {
		all = append(all, sender.Send(ctx, p.body(0)))
	}
	var last uint64
	for i, pending := range all {
		sent, err := pending.Wait(ctx)
		if err != nil {
			return fmt.Errorf("message %d of a sender has not outlasted the outage: %w", i, err)
		}
		if sent.Seq <= last {
			return fmt.Errorf("a sender's messages are not stored in order: number %d follows %d", sent.Seq, last)
		}
		last = sent.Seq
	}
	return nil
}

// erase creates a mailbox and erases it. It gives up when ctx is done.
func (p *probe) erase(ctx context.Context) {
	name := fmt.Sprint(probeName, ".erased-", p.number())
	if _, err := p.client.CreateMailbox(ctx, name); err == nil {
		p.client.Send(ctx, name, p.body(0))
		admin.New(p.world.Admin()).EraseMailbox(ctx, name)
	}
}

// settle consumes the standing mailbox, and returns an error unless each confirmed message arrives exactly once. A
// restore may have lost the messages that were sent before it.
func (p *probe) settle(ctx context.Context) error {
	arrived := map[string]uint64{}
	for {
		got, err := p.client.Receive(ctx, p.standing, client.Max(1000), client.Wait(time.Second))
		if err := errors.Join(append(p.client.AckAll(ctx, got...), err)...); err != nil {
			return fmt.Errorf("consuming %s: %w", p.standing, err)
		}
		if len(got) == 0 {
			break
		}
		for _, m := range got {
			if seq, twice := arrived[string(m.Body)]; twice {
				return fmt.Errorf("message %.10q is in %s as number %d and as %d", m.Body, p.standing, seq, m.Seq)
			}
			arrived[string(m.Body)] = m.Seq
		}
	}
	current := p.world.Nodes()[0].Options().Incarnation
	p.mu.Lock()
	defer p.mu.Unlock()
	for body, incarnation := range p.confirmed {
		if _, ok := arrived[body]; !ok && incarnation == current {
			return fmt.Errorf("message %.10q of %s was confirmed and is lost", body, p.standing)
		}
	}
	p.world.Add(world.MessagesChecked, len(arrived))
	clear(p.confirmed)
	return nil
}

// remove deletes all mailboxes of the probe.
func (p *probe) remove(ctx context.Context) error {
	for m, err := range p.world.Admin().Mailboxes(ctx, client.MailboxFilter{Prefix: probeName + "."}) {
		if err == nil {
			err = p.client.DeleteMailbox(ctx, m.Name)
		}
		if err != nil {
			return fmt.Errorf("deleting the mailboxes of the probe: %w", err)
		}
	}
	return nil
}
