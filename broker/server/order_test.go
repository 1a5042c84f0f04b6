package server

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// orderRig is a node with one mailbox, which ada owns.
type orderRig struct {
	t       *testing.T
	node    *fakeNode
	server  *Server
	dial    func(principal string) *client
	ada     *client
	box     wire.MailboxRef
	counter byte
}

func newOrderRig(t *testing.T) *orderRig {
	r := &orderRig{t: t, node: newFakeNode(t)}
	r.server, r.dial = serve(t, r.node)
	r.box = wire.MailboxRef{Slot: wire.SlotOf("a.box"), ID: r.node.newBox(t, "ada", "a.box")} // It has message 1.
	r.ada = r.dial("ada")
	r.node.mail.apply(t, &machine.Discard{Mailbox: r.box.ID, Ranges: []machine.SeqRange{{First: 1, Count: 1}}})
	return r
}

// store stores one message for each letter, with the letter as its key. A space stands for a message without a key.
func (r *orderRig) store(keys string) {
	for _, key := range []byte(keys) {
		r.counter++
		send := r.node.sendOf(r.box.ID, r.counter, 0)
		if key != ' ' {
			send.Items[0].Rules = &storage.Rules{Ordered: true, Key: [8]byte{key}}
		}
		r.node.mail.apply(r.t, send)
	}
}

func (r *orderRig) set(setting wire.Setting, value uint64) {
	r.t.Helper()
	answer[*wire.Done](r.ada, &wire.MailboxSet{
		Name: "a.box", ID: r.box.ID, Settings: []wire.SettingValue{{Setting: setting, Value: value}},
	})
}

func (r *orderRig) pullOf(perKey int, waitMillis uint32) *wire.Pull {
	r.counter++
	pull := &wire.Pull{
		Mailbox: r.box, Receiver: [16]byte{r.counter}, Attempt: [16]byte{r.counter}, LeaseMillis: 3_600_000,
		MaxMessages: 10, MaxBytes: 1 << 20, WaitMillis: waitMillis,
	}
	pull.SetPerKey(perKey)
	return pull
}

func (r *orderRig) mustHave(d *wire.Deliver, want string) *wire.Deliver {
	r.t.Helper()
	got := []string{d.Empty().String()}
	for i := range d.Items {
		got = append(got, fmt.Sprint(d.Items[i].Seq))
	}
	if text := strings.TrimSpace(strings.Join(got, " ")); text != want {
		r.t.Fatalf("the delivery has %q, want %q", text, want)
	}
	return d
}

func (r *orderRig) pull(perKey int, want string) *wire.Deliver {
	r.t.Helper()
	return r.mustHave(answer[*wire.Deliver](r.ada, r.pullOf(perKey, 0)), want)
}

// kill dead-letters the first message of a delivery.
func (r *orderRig) kill(d *wire.Deliver) {
	answer[*wire.LeaseReply](r.ada, &wire.Nack{
		Mailbox: r.box, Lease: d.Lease, Code: wire.NackBadSeal, Seqs: wire.AddSeq(nil, d.Items[0].Seq),
	})
}

// await begins a pull or a wildcard subscription that finds nothing, and returns a function that waits for its
// delivery.
func (r *orderRig) await(pattern bool) func() *wire.Deliver {
	c := r.dial("ada")
	write := func(m wire.Message) {
		if _, err := c.tls.Write(wire.AppendFrame(nil, 100, m)); err != nil {
			r.t.Fatal(err)
		}
	}
	probed := false // The node answers only the latest probe, which may already be the second.
	next := func() *wire.Deliver {
		for {
			switch m, _, err := c.read(); m := m.(type) {
			case *wire.Deliver:
				return m
			case *wire.PatternMatches:
				write(&wire.PatternCredit{Joins: []wire.Join{{ID: r.box.ID}}, Keep: 10, Probe: 2})
			case *wire.DeliverMany:
				if len(m.Deliveries) > 0 {
					return &m.Deliveries[0]
				} else if m.Probe > 0 && !probed {
					probed = true
					return nil
				}
			case *wire.Pong:
				return nil
			default:
				r.t.Fatalf("the receiver got %+v, %v", m, err)
			}
		}
	}
	if pattern {
		write(&wire.PatternSubscribe{Group: 1, Pattern: "a.*"})
		write(&wire.PatternCredit{Messages: 10, Bytes: 1 << 20, Keep: 10, Probe: 1})
	} else {
		write(r.pullOf(1, wire.WaitMillis))
		answer[*wire.Pong](c, &wire.Ping{})
		return next
	}
	if d := next(); d != nil {
		r.t.Fatalf("the receiver got %+v too early", d)
	}
	return next
}

// A receiver that is already waiting gets the next message of a key, however the key is freed.
func TestFreedKeysWakeReceivers(t *testing.T) {
	first := wire.AddSeq(nil, 2)
	ways := map[string]func(*orderRig, *wire.Deliver) (free func()){
		"ack": func(r *orderRig, d *wire.Deliver) func() {
			return func() { answer[*wire.LeaseReply](r.ada, &wire.Ack{Mailbox: r.box, Lease: d.Lease, Seqs: first}) }
		},
		"continue": func(r *orderRig, d *wire.Deliver) func() {
			r.kill(d)
			return func() { r.set(wire.SettingOnDead, wire.OnDeadContinue) }
		},
		"expiry of the dead letter": func(r *orderRig, d *wire.Deliver) func() {
			r.set(wire.SettingDeadKeep, 60_000)
			r.kill(d)
			return func() {
				r.node.millis.Add(21 * 60_000)
				r.node.mail.apply(r.t, &machine.Tick{})
			}
		},
	}
	for name, prepare := range ways {
		for _, keys := range []string{"aa", "  "} {
			for _, pattern := range []bool{false, true} {
				t.Run(fmt.Sprintf("%s/keys=%q/pattern=%v", name, keys, pattern), func(t *testing.T) {
					t.Parallel()
					r := newOrderRig(t)
					if r.store(keys); keys == "  " {
						r.set(wire.SettingOrder, wire.OrderStrict)
					}
					free := prepare(r, r.pull(1, "2"))
					delivery := r.await(pattern)
					free()
					if d := r.mustHave(delivery(), "3"); d.Strict() != (keys == "  ") {
						t.Errorf("the delivery says that strict is %v", d.Strict())
					}
				})
			}
		}
	}
}

func TestHeldKeysAreExplained(t *testing.T) {
	r := newOrderRig(t)
	r.store("aaab")
	d := r.pull(2, "2 5 3")
	r.kill(d)
	answer[*wire.LeaseReply](r.ada, &wire.Ack{Mailbox: r.box, Lease: d.Lease, Seqs: wire.AddSeq(nil, 5)})
	r.pull(2, "held")
	explained := func(troubles, ordering string) {
		t.Helper()
		c := answer[*wire.MailboxCondition](r.ada, &wire.MailboxExplain{Name: "a.box"})
		if strings.Join(c.Troubles.Names(), " ") != troubles || fmt.Sprint(c.Ordering()) != ordering {
			t.Errorf("%v with %v, want %s with %s", c.Troubles.Names(), c.Ordering(), troubles, ordering)
		}
	}
	explained("dead_growing held_key", "{2 1 [{false [97 0 0 0 0 0 0 0] 2 2}]}")
	r.node.millis.Add(11 * 60_000)
	explained("too_old dead_growing held_key", "{2 1 [{false [97 0 0 0 0 0 0 0] 2 2}]}")
	info := answer[*wire.MailboxInfo](r.ada, &wire.MailboxShow{Name: "a.box"})
	if o := info.Ordering(); info.Ready != 0 || info.Parked != 2 || o.Behind != 2 || o.HeldKeys != 1 {
		t.Errorf("%+v with %+v", info, o)
	}
	r.store(" ")
	r.set(wire.SettingOrder, wire.OrderStrict)
	explained("too_old dead_growing held_key", "{2 1 [{true [0 0 0 0 0 0 0 0] 2 3}]}")
}

// lostBody is a group that cannot read one body.
type lostBody struct {
	Mail
	index uint64
}

func (g lostBody) Body(a storage.Address) ([]byte, error) {
	if a.Index == g.index {
		return nil, errors.New("the body is lost")
	}
	return g.Mail.Body(a)
}

func TestUnreadableBodyIsNotOvertaken(t *testing.T) {
	r := newOrderRig(t)
	r.store("a")
	g := &mailGroup{Mail: lostBody{r.node.mail, r.node.mail.Status().Applied}, server: r.server}
	r.store("bab")
	pull := r.pullOf(2, 0)
	r.mustHave(answer[*wire.Deliver](r.ada, pull), "2 3 4 5")
	mb, _ := g.Lookup(r.box.ID)
	held, err := g.readHeldMessages(&conn{caller: caller{principal: "ada"}}, mb, pull.Receiver,
		func([8]byte, *storage.Message) bool { return true })
	if err != nil {
		t.Fatal(err)
	}
	var d wire.Deliver
	g.addDeliveryItems(&d, held[0].Deliveries)
	r.mustHave(&d, "3 5")
}

// sendKeys sends one message for each letter. The expiry time of a capital letter makes the server refuse it.
func (r *orderRig) sendKeys(c *client, keys, want string) {
	r.t.Helper()
	r.counter++
	minutes := uint32(r.node.NowMillis() / 60_000)
	init := binary.BigEndian.AppendUint32([]byte{1, 0, 0, r.counter}, minutes+60)
	init = append(init, make([]byte, 1400)...)
	session := wire.SessionRef{ID: wire.SessionID(r.box.ID, init), Init: init}
	send := &wire.Send{Mailbox: r.box, Producer: [8]byte{7, r.counter}, Sessions: []wire.SessionRef{session}}
	for i, key := range []byte(keys) {
		h := wire.ClearHeader{
			Type: wire.BodySealed, NotAfterMinutes: minutes + uint32(timeToLive.Minutes()), Session: session.ID,
			ID: wire.CountedID(send.Producer, uint64(i)),
		}
		if key >= 'A' && key <= 'Z' {
			h.NotAfterMinutes, key = minutes, key+'a'-'A'
		}
		if key != ' ' {
			h.Options = h.Options.Set(wire.HeaderOrderingKey|wire.OptionCritical, []byte{key, 0, 0, 0, 0, 0, 0, 0})
		}
		send.Items = append(send.Items, wire.SendItem{Header: h, Sealed: make([]byte, 50)})
	}
	var got []string
	for _, run := range answer[*wire.SendReply](c, send).Runs {
		for range run.Count {
			got = append(got, run.Code.String())
		}
	}
	if text := strings.Join(got, " "); text != want {
		r.t.Errorf("the results of %q are %q, want %q", keys, text, want)
	}
}

func TestRefusedMessageIsNotOvertaken(t *testing.T) {
	r := newOrderRig(t)
	r.sendKeys(r.ada, "aAb a", "ok clock_skew ok ok predecessor_failed")
	r.set(wire.SettingOrder, wire.OrderStrict)
	r.sendKeys(r.ada, " A ", "ok clock_skew predecessor_failed")
	r.set(wire.SettingMaxMessages, 5)
	r.sendKeys(r.ada, "   ", "ok full predecessor_failed")
}
