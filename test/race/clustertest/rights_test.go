package clustertest

import (
	"fmt"
	"slices"
	"sync"
	"testing"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/broker/server"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/wire"
)

// TestDeniedByDefault checks that a client without a grant may do nothing and learns nothing.
func TestDeniedByDefault(t *testing.T) {
	c := Common.Get(t)
	box := c.Owned(t, "denyowner", "deny.box")
	// This mailbox does not exist, and has the same leader.
	missing := "deny.none"
	for i := 0; c.GroupOf(missing) != c.GroupOf("deny.box"); i++ {
		missing = fmt.Sprintf("deny.none%d", i)
	}
	conn := c.Leading(t, "stranger", "deny.box")
	named := func(name string, id [16]byte) []wire.Message {
		return []wire.Message{
			&wire.MailboxShow{Name: name}, &wire.Resolve{Name: name}, &wire.MailboxDelete{Name: name, ID: id},
		}
	}
	there, not := named("deny.box", box.ID), named(missing, Random16())
	for i := range there {
		a, b := Refused(t, conn.Call(there[i]), wire.CodePermissionDenied), Refused(t, conn.Call(not[i]),
			wire.CodePermissionDenied)
		if a.Detail != b.Detail {
			t.Errorf("%v tells whether the mailbox is there: %q, %q", there[i].Type(), a.Detail, b.Detail)
		}
	}
	create := Expect[*wire.MailboxCreateReply](t,
		conn.Call(&wire.MailboxCreate{Items: []wire.MailboxNew{{Name: missing, ID: Random16()}}}))
	if create.Items[0].Code != wire.CodePermissionDenied {
		t.Errorf("create: %v", create.Items[0].Code)
	}
	list := Expect[*wire.MailboxListReply](t, conn.Call(&wire.MailboxList{Limit: 1000}))
	found := Expect[*wire.KeyLookupReply](t, conn.Call(&wire.KeyLookup{By: wire.LookupPrincipal,
		Principal: "denyowner", Limit: 1000}))
	if len(list.Items) != 0 || len(found.Items) != 0 || list.Next != "" {
		t.Errorf("a stranger sees %v, %v", list.Items, found.Items)
	}
	control := c.Dial(t, c.LeaderOf(t, 0), "stranger")
	Refused(t, control.Call(&wire.GrantAdd{Subject: "stranger", Actions: wire.ActionSend, Resource: ">"}),
		wire.CodePermissionDenied)
	Refused(t, control.Call(&wire.GrantRemove{ID: [8]byte{1}}), wire.CodePermissionDenied)
	if grants := Expect[*wire.GrantListReply](t, control.Call(&wire.GrantList{Limit: 1000})); len(grants.Items) != 0 {
		t.Errorf("a stranger sees grants: %v", grants.Items)
	}
}

// TestOperatorsDoNotSeeMail checks that an operator may manage mailboxes and see counts, but that no grant lets it send
// or receive.
func TestOperatorsDoNotSeeMail(t *testing.T) { Simulate(t, testOperatorsDoNotSeeMail) }

func testOperatorsDoNotSeeMail(t *testing.T) {
	c := StartCommon(t)
	box := c.Owned(t, "opowner", "op.box")
	c.Grant(t, "*", wire.ActionSend|wire.ActionReceive|wire.ActionAck, "op.box")
	conn := c.Leading(t, "operator/admin", "op.box")
	if conn.Hello.Principal != "operator/admin" {
		t.Errorf("an operator is taken for %q", conn.Hello.Principal)
	}
	for _, m := range []wire.Message{NewSender(box).Batch(Sealed(50)), Pull(box), Subscribe(box),
		&wire.Ack{Mailbox: box, Seqs: Ranges(1)}} {
		Refused(t, conn.Call(m), wire.CodePermissionDenied)
	}
	if info := Expect[*wire.MailboxInfo](t, conn.Call(&wire.MailboxShow{Name: "op.box"})); info.Owner != "opowner" {
		t.Errorf("an operator sees %+v", info)
	}
	status := Expect[*wire.ClusterStatusReply](t, conn.Call(&wire.ClusterStatus{}))
	if status.Health != wire.HealthOK || status.CanLose != 1 || len(status.Groups) != 3 || len(status.Nodes) != 3 {
		t.Errorf("status: %+v", status)
	}
	// A service with the same name is another principal.
	if service := c.Dial(t, "n1", "admin"); service.Hello.Principal != "admin" {
		t.Errorf("the service admin is taken for %q", service.Hello.Principal)
	}
}

// TestRevocationEndsEverything checks that subscriptions end and requests are refused once their grant is removed.
func TestRevocationEndsEverything(t *testing.T) {
	c := Common.Get(t)
	box := c.Owned(t, "revowner", "rev.box")
	id := c.Grant(t, "revoked", wire.ActionSend|wire.ActionReceive|wire.ActionAck, "rev.box")
	conn := c.Leading(t, "revoked", "rev.box")
	sub := conn.Request(Subscribe(box))
	waiting := Pull(box)
	waiting.WaitMillis, waiting.EpochLow, waiting.EpochHigh = 60_000, 9, 9
	pulling := conn.Request(waiting)
	NewSender(box).Put(conn, 1)
	d := conn.Next(sub)

	control := c.Leader(t, "operator/admin", 0)
	Expect[*wire.GrantRemoveReply](t, control.Call(&wire.GrantRemove{ID: id}))
	Refused(t, control.Call(&wire.GrantRemove{ID: id}), wire.CodeNotFound)
	// The subscription ends even if no message comes.
	if end := Expect[*wire.SubscriptionEnd](t, conn.Answer(sub)); end.Code != wire.CodePermissionDenied {
		t.Errorf("the subscription ended with %v", end.Code)
	}
	Refused(t, conn.Answer(pulling), wire.CodePermissionDenied)
	for _, m := range []wire.Message{NewSender(box).Batch(Sealed(50)), Pull(box), Ack(d, 1)} {
		Refused(t, conn.Call(m), wire.CodeMailboxGone)
	}
	Refused(t, conn.Call(&wire.Resolve{Name: "rev.box"}), wire.CodePermissionDenied)
	// The owner needs no grant.
	owner := c.Leading(t, "revowner", "rev.box")
	if info := Expect[*wire.MailboxInfo](t, owner.Call(&wire.MailboxShow{Name: "rev.box"})); info.Leased != 1 ||
		info.NextSeq != 2 {
		t.Errorf("the mailbox: %+v", info)
	}
}

// TestAdministratorsStayWithinTheirBounds checks that a principal with admin on a pattern can add grants only within
// it.
func TestAdministratorsStayWithinTheirBounds(t *testing.T) {
	c := Common.Get(t)
	c.Grant(t, "teamlead", wire.ActionAdmin, "bounds.*")
	c.Grant(t, "teamhead", wire.ActionAdmin, "bounds.>")
	other := c.Grant(t, "nobody", wire.ActionSend, "elsewhere.box")
	lead, head := c.Leader(t, "teamlead", 0), c.Leader(t, "teamhead", 0)
	for _, x := range []struct {
		resource   string
		lead, head bool
	}{
		{"bounds.box", true, true}, {"bounds.*", true, true}, {"bounds.>", false, true}, {"bounds.a.b", false, true},
		{"bounds", false, false}, {"*.box", false, false}, {">", false, false}, {"*", false, false}, {"elsewhere.box",
			false, false},
	} {
		m := &wire.GrantAdd{Subject: "somebody", Actions: wire.ActionSend, Resource: x.resource}
		for who, may := range map[*Conn]bool{lead: x.lead, head: x.head} {
			added, ok := who.Call(m).(*wire.GrantAddReply)
			if ok != may {
				t.Errorf("%s gives rights on %s: %v", who.Hello.Principal, x.resource, ok)
			}
			if ok {
				Expect[*wire.GrantRemoveReply](t, who.Call(&wire.GrantRemove{ID: added.ID}))
			}
		}
	}
	Refused(t, lead.Call(&wire.GrantRemove{ID: other}), wire.CodeNotFound)
	Refused(t, lead.Call(&wire.GrantRemove{ID: [8]byte{9}}), wire.CodeNotFound)
	grants := Expect[*wire.GrantListReply](t, lead.Call(&wire.GrantList{Limit: 1000}))
	if len(grants.Items) != 1 || grants.Items[0].Subject != "teamlead" {
		t.Errorf("the lead sees %+v", grants.Items)
	}
	for _, nobody := range []string{"svc/acme/*", "operator/admin", "Shop", "-shop", "shop-*"} {
		m := &wire.GrantAdd{Subject: nobody, Actions: wire.ActionSend, Resource: "bounds.box"}
		Refused(t, lead.Call(m), wire.CodeBadRequest)
	}
	for _, bad := range []*wire.GrantAdd{
		{Subject: "a b", Actions: wire.ActionSend, Resource: "bounds.box"}, {Subject: "a", Actions: 1 << 20,
			Resource: "bounds.box"},
		{Subject: "a", Actions: wire.ActionSend, Resource: "bounds..box"},
	} {
		Refused(t, lead.Call(bad), wire.CodeBadRequest)
	}
}

// TestGrantsAreListedByAnyNode checks that every node lists grants, in pages.
func TestGrantsAreListedByAnyNode(t *testing.T) {
	c := Common.Get(t)
	var ids [][8]byte
	for i := range 5 {
		ids = append(ids, c.Grant(t, "listed", wire.ActionSend, fmt.Sprintf("listed.b%d", i)))
	}
	for _, node := range c.Names {
		conn := c.Dial(t, node, "listed")
		var got [][8]byte
		m := &wire.GrantList{Subject: "listed", Limit: 2}
		for {
			page := Expect[*wire.GrantListReply](t, conn.Call(m))
			for _, g := range page.Items {
				got = append(got, g.ID)
			}
			if m.After = page.Next; m.After == [8]byte{} {
				break
			}
		}
		if len(got) != 5 || !slices.ContainsFunc(got, func(id [8]byte) bool { return id == ids[3] }) {
			t.Errorf("%s lists %x, given were %x", node, got, ids)
		}
		if node == c.LeaderOf(t, 0) {
			continue
		}
		operator := c.Dial(t, node, "operator/admin")
		Eventually(t, node+" to point to the leader", func() bool {
			f := Refused(t, operator.Call(&wire.GrantRemove{ID: ids[0]}), wire.CodeNotLeader)
			return f.Leader.Node == c.LeaderOf(t, 0)
		})
	}
}

// TestRightsNeedAQuorum checks that a node that has not heard from a leader decides no rights: its grants may have been
// removed.
func TestRightsNeedAQuorum(t *testing.T) { Simulate(t, testRightsNeedAQuorum) }

func testRightsNeedAQuorum(t *testing.T) {
	c := StartCluster(t, 3, 1, nil)
	c.Grant(t, "lonely", wire.ActionManage, "lonely.>")
	c.Mailbox(t, "lonely", "lonely.box")
	if err := c.Stop(); err != nil {
		t.Fatal(err)
	}
	b, err := OpenNode(t.Context(), c.Nodes["n2"])
	if err != nil {
		t.Fatal(err)
	}
	c.Mu.Lock()
	c.Running["n2"] = b
	c.Mu.Unlock()
	conn := c.Dial(t, "n2", "lonely")
	for _, m := range []wire.Message{&wire.MailboxList{Limit: 10}, &wire.GrantList{Limit: 10}, &wire.ClusterStatus{}} {
		if f := Refused(t, conn.Call(m), wire.CodeUnavailable); f.RetryAfterMillis == 0 {
			t.Errorf("%v: when to ask again is not said", m.Type())
		}
	}
	if b.Ready() {
		t.Error("it is ready")
	}
	// An operator can see the state of the node.
	status := Expect[*wire.ClusterStatusReply](t, c.Dial(t, "n2", "operator/admin").Call(&wire.ClusterStatus{}))
	if status.Health != wire.HealthNoQuorum || status.CanLose != 0 {
		t.Errorf("status: %+v", status)
	}
	if err := c.Start("n1"); err != nil {
		t.Fatal(err)
	}
	Eventually(t, "n2 to be ready", b.Ready)
	list := Retry[*wire.MailboxListReply](t, conn, &wire.MailboxList{Limit: 10})
	if len(list.Items) != 1 {
		t.Errorf("with a quorum it lists %+v", list.Items)
	}
	added := Retry[*wire.GrantAddReply](t, c.Leader(t, "operator/admin", 0),
		&wire.GrantAdd{Subject: "x", Actions: wire.ActionSend, Resource: "x.y"})
	if !slices.Equal(added.Late, []string{"n3"}) {
		t.Errorf("n3 is down, late are %v", added.Late)
	}
}

// TestSameGrantIsOne checks that repeating a request for a grant does not make a second grant.
func TestSameGrantIsOne(t *testing.T) {
	c := Common.Get(t)
	conn := c.Leader(t, "operator/admin", 0)
	m := &wire.GrantAdd{Subject: "onegrant", Actions: wire.ActionStat, Resource: "one.box"}
	first := Retry[*wire.GrantAddReply](t, conn, m)
	if again := Retry[*wire.GrantAddReply](t, conn, m); again.ID != first.ID {
		t.Errorf("the same again is %x, not %x", again.ID, first.ID)
	}
	Expect[*wire.GrantRemoveReply](t, conn.Call(&wire.GrantRemove{ID: first.ID}))
	if list := Expect[*wire.GrantListReply](t,
		conn.Call(&wire.GrantList{Subject: "onegrant", Limit: 10})); len(list.Items) != 0 {
		t.Errorf("after its removal there are %+v", list.Items)
	}
}

// TestRepeatedRemovalWaits checks that nobody is told that a grant is gone before that holds on every node, not even a
// client that repeats the removal.
func TestRepeatedRemovalWaits(t *testing.T) { Simulate(t, testRepeatedRemovalWaits) }

func testRepeatedRemovalWaits(t *testing.T) {
	c := StartCluster(t, 3, 1, nil)
	id := c.Grant(t, "someone", wire.ActionManage, "x.>")
	leader := c.LeaderOf(t, 0)
	away := slices.DeleteFunc(slices.Clone(c.Names), func(n string) bool { return n == leader })[0]
	if err := c.Stop(away); err != nil {
		t.Fatal(err)
	}
	first, second := c.Dial(t, leader, "operator/admin"), c.Dial(t, leader, "operator/admin")
	removal := first.Request(&wire.GrantRemove{ID: id})
	Eventually(t, "the removal to be applied", func() bool {
		return len(Expect[*wire.GrantListReply](t,
			second.Call(&wire.GrantList{Subject: "someone", Limit: 10})).Items) == 0
	})
	second.Request(&wire.GrantRemove{ID: id})
	for range 3 {
		second.Call(&wire.Ping{}) // an answer that does not wait comes before the pong
		first.Call(&wire.Ping{})
	}
	if len(first.Early)+len(second.Early) != 0 {
		t.Errorf("a node is cut off, and came %+v, %+v", first.Early, second.Early)
	}
	// When the node is back, it learns of the removal.
	if err := c.Start(away); err != nil {
		t.Fatal(err)
	}
	if reply := Expect[*wire.GrantRemoveReply](t, first.Answer(removal)); len(reply.Late) != 0 {
		t.Errorf("late are %v", reply.Late)
	}
	Refused(t, second.Answer(second.Last-3), wire.CodeNotFound)
}

// TestRightTakenBackWhileACommandWaits checks that a command has no effect if it was allowed, but its right was removed
// while it waited for room.
func TestRightTakenBackWhileACommandWaits(t *testing.T) {
	Simulate(t, testRightTakenBackWhileACommandWaits)
}

func testRightTakenBackWhileACommandWaits(t *testing.T) {
	room := new(gate)
	c := StartCluster(t, 1, 1, func(o *broker.Options) {
		o.Testing.WrapMail = func(g server.Mail) server.Mail { return &gatedMail{g, room} }
	})
	box := c.Owned(t, "waitowner", "waits.box")
	owner, control := c.Dial(t, "n1", "waitowner"), c.Dial(t, "n1", "operator/admin")
	NewSender(box).Put(owner, 1)
	id := c.Grant(t, "late", wire.ActionReceive|wire.ActionAck, "waits.box")
	leased := Expect[*wire.Deliver](t, c.Dial(t, "n1", "late").Call(Pull(box)))
	Expect[*wire.GrantRemoveReply](t, control.Call(&wire.GrantRemove{ID: id}))
	for _, x := range []struct {
		name    string
		actions wire.Actions
		on      string
		m       wire.Message
	}{
		{"send", wire.ActionSend, "waits.box", NewSender(box).Batch(Sealed(50))},
		{"session put", wire.ActionSend, "waits.box", &wire.SessionPut{Mailbox: box, Inits: [][]byte{SessionHeader()}}},
		{"ack", wire.ActionAck, "waits.box", Ack(leased, 1)},
		{"create", wire.ActionManage, "waits.new", &wire.MailboxCreate{Items: []wire.MailboxNew{{Name: "waits.new",
			ID: Random16()}}}},
		{"delete", wire.ActionManage, "waits.box", &wire.MailboxDelete{Name: "waits.box", ID: box.ID}},
	} {
		id := c.Grant(t, "late", x.actions, x.on)
		conn := c.Dial(t, "n1", "late")
		waits := room.shut()
		request := conn.Request(x.m)
		<-waits
		Expect[*wire.GrantRemoveReply](t, control.Call(&wire.GrantRemove{ID: id}))
		room.open()
		if f, ok := conn.Answer(request).(*wire.Failure); !ok || f.Code != wire.CodePermissionDenied {
			t.Errorf("%s: %+v", x.name, f)
		}
	}
	info := Expect[*wire.MailboxInfo](t, owner.Call(&wire.MailboxShow{Name: "waits.box"}))
	if info.NextSeq != 2 || info.Leased != 1 {
		t.Errorf("the mailbox: %+v", info)
	}
	// A change of grants that does not concern the right does not stop the command.
	waits := room.shut()
	request := owner.Request(NewSender(box).Batch(Sealed(50)))
	<-waits
	c.Grant(t, "other", wire.ActionSend, "elsewhere.box")
	room.open()
	if f, ok := owner.Answer(request).(*wire.Failure); ok {
		t.Errorf("another's grant was added meanwhile: %+v", f)
	}
}

// gate holds commands back, like a mail group that has no room for more.
type gate struct {
	mu    sync.Mutex
	waits chan struct{} // nil while it is open
	goOn  chan struct{}
}

// shut makes the next command wait until open is called. The channel is closed when a command waits.
func (g *gate) shut() (waits <-chan struct{}) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.waits, g.goOn = make(chan struct{}), make(chan struct{})
	return g.waits
}

func (g *gate) open() { close(g.goOn) }

func (g *gate) pass() {
	g.mu.Lock()
	waits, goOn := g.waits, g.goOn
	g.waits = nil
	g.mu.Unlock()
	if waits != nil {
		close(waits)
		<-goOn
	}
}

type gatedMail struct {
	server.Mail
	gate *gate
}

func (g *gatedMail) Propose(stands func() bool, commands ...node.Command) error {
	g.gate.pass()
	return g.Mail.Propose(stands, commands...)
}

func (g *gatedMail) ProposeRelief(stands func() bool, commands ...node.Command) error {
	g.gate.pass()
	return g.Mail.ProposeRelief(stands, commands...)
}

// TestRightTakenBackWhileADeliveryIsMade checks that messages are not sent if the right to receive them was removed
// while their bodies were being read.
func TestRightTakenBackWhileADeliveryIsMade(t *testing.T) {
	Simulate(t, testRightTakenBackWhileADeliveryIsMade)
}

func testRightTakenBackWhileADeliveryIsMade(t *testing.T) {
	for name, m := range map[string]func(wire.MailboxRef) wire.Message{
		"pull":         func(box wire.MailboxRef) wire.Message { return Pull(box) },
		"subscription": func(box wire.MailboxRef) wire.Message { return Subscribe(box) },
	} {
		h := newHeld()
		c := StartCluster(t, 1, 1, h.inFrontOfHeaders)
		box := c.Owned(t, "made", "made.box")
		s := NewSender(box)
		s.Put(c.Dial(t, "n1", "made"), 1)
		id := c.Grant(t, "reader", wire.ActionReceive, "made.box")
		conn, control := c.Dial(t, "n1", "reader"), c.Dial(t, "n1", "operator/admin")
		h.armed.Store(true)
		request := conn.Request(m(box))
		<-h.reached
		Expect[*wire.GrantRemoveReply](t, control.Call(&wire.GrantRemove{ID: id}))
		close(h.goOn)
		switch end := conn.Answer(request).(type) {
		case *wire.SubscriptionEnd:
			if end.Code != wire.CodePermissionDenied {
				t.Errorf("%s: ended with %v", name, end.Code)
			}
		case *wire.Failure:
			if end.Code != wire.CodePermissionDenied {
				t.Errorf("%s: refused with %v", name, end.Code)
			}
		default:
			t.Errorf("%s: came %T", name, end)
		}
		// The message was given back, and its session header was not noted as sent.
		c.Grant(t, "reader", wire.ActionReceive, "made.box")
		d := Expect[*wire.Deliver](t, conn.Call(Pull(box)))
		if len(d.Items) != 1 || d.Items[0].Attempts != 1 || len(d.Sessions[0].Init) == 0 {
			t.Errorf("%s: afterwards came %v, attempts %v, of %d sessions", name, Seqs(d), attempts(d), len(d.Sessions))
		}
	}
}

// A right to a mailbox does not extend to another mailbox that is created under its id, whatever the connection
// remembers.
func TestARightEndsWithItsMailbox(t *testing.T) {
	c := Common.Get(t)
	first := c.Owned(t, "rebornowner", "reborn.one")
	c.Grant(t, "rebornsender", wire.ActionSend, "reborn.one")
	conn := c.Leading(t, "rebornsender", "reborn.one")
	s := NewSender(first)
	s.Put(conn, 1)

	owner := c.Leading(t, "rebornowner", "reborn.one")
	Expect[*wire.Done](t, owner.Call(&wire.MailboxDelete{Name: "reborn.one", ID: first.ID}))
	Refused(t, conn.Call(s.Batch(Sealed(50))), wire.CodeMailboxGone)

	second := "reborn.two"
	for i := 0; c.GroupOf(second) != c.GroupOf("reborn.one"); i++ {
		second = fmt.Sprintf("reborn.two%d", i)
	}
	c.Grant(t, "rebornother", wire.ActionManage, second)
	other := c.Leading(t, "rebornother", second)
	made := Expect[*wire.MailboxCreateReply](t,
		other.Call(&wire.MailboxCreate{Items: []wire.MailboxNew{{Name: second, ID: first.ID}}}))
	if made.Items[0].Code != wire.CodeOK {
		t.Fatal(made.Items[0].Code)
	}
	Refused(t, conn.Call(s.Batch(Sealed(50))), wire.CodeMailboxGone)
	// The right does not count in another group either.
	elsewhere := "reborn.three"
	for i := 0; c.GroupOf(elsewhere) == c.GroupOf("reborn.one"); i++ {
		elsewhere = fmt.Sprintf("reborn.three%d", i)
	}
	foreign := wire.MailboxRef{Slot: wire.SlotOf(elsewhere), ID: first.ID}
	Refused(t, c.Leading(t, "rebornsender", elsewhere).Call(NewSender(foreign).Batch(Sealed(50))), wire.CodeMailboxGone)
	Expect[*wire.Done](t, other.Call(&wire.MailboxDelete{Name: second, ID: first.ID}))
}
