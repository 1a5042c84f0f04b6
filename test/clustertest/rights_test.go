package clustertest

import (
	"fmt"
	"slices"
	"sync"
	"testing"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/broker/server"
	"github.com/sealmq/sealmq/test/testkit"
	"github.com/sealmq/sealmq/wire"
)

// TestDeniedByDefault checks that a client without a grant may do nothing and learns nothing.
func TestDeniedByDefault(t *testing.T) {
	c := common.get(t)
	box := c.owned(t, "denyowner", "deny.box")
	// This mailbox does not exist, and has the same leader.
	missing := "deny.none"
	for i := 0; c.groupOf(missing) != c.groupOf("deny.box"); i++ {
		missing = fmt.Sprintf("deny.none%d", i)
	}
	conn := c.leading(t, "stranger", "deny.box")
	named := func(name string, id [16]byte) []wire.Message {
		return []wire.Message{
			&wire.MailboxShow{Name: name}, &wire.Resolve{Name: name}, &wire.MailboxDelete{Name: name, ID: id},
		}
	}
	there, not := named("deny.box", box.ID), named(missing, random16())
	for i := range there {
		a, b := refused(t, conn.call(there[i]), wire.CodePermissionDenied), refused(t, conn.call(not[i]),
			wire.CodePermissionDenied)
		if a.Detail != b.Detail {
			t.Errorf("%v tells whether the mailbox is there: %q, %q", there[i].Type(), a.Detail, b.Detail)
		}
	}
	create := expect[*wire.MailboxCreateReply](t,
		conn.call(&wire.MailboxCreate{Items: []wire.MailboxNew{{Name: missing, ID: random16()}}}))
	if create.Items[0].Code != wire.CodePermissionDenied {
		t.Errorf("create: %v", create.Items[0].Code)
	}
	list := expect[*wire.MailboxListReply](t, conn.call(&wire.MailboxList{Limit: 1000}))
	found := expect[*wire.KeyLookupReply](t, conn.call(&wire.KeyLookup{By: wire.LookupPrincipal,
		Principal: "denyowner", Limit: 1000}))
	if len(list.Items) != 0 || len(found.Items) != 0 || list.Next != "" {
		t.Errorf("a stranger sees %v, %v", list.Items, found.Items)
	}
	control := c.dial(t, c.leaderOf(t, 0), "stranger")
	refused(t, control.call(&wire.GrantAdd{Subject: "stranger", Actions: wire.ActionSend, Resource: ">"}),
		wire.CodePermissionDenied)
	refused(t, control.call(&wire.GrantRemove{ID: [8]byte{1}}), wire.CodePermissionDenied)
	if grants := expect[*wire.GrantListReply](t, control.call(&wire.GrantList{Limit: 1000})); len(grants.Items) != 0 {
		t.Errorf("a stranger sees grants: %v", grants.Items)
	}
}

// TestOperatorsDoNotSeeMail checks that an operator may manage mailboxes and see counts, but that no grant lets it send
// or receive.
func TestOperatorsDoNotSeeMail(t *testing.T) { simulate(t, testOperatorsDoNotSeeMail) }

func testOperatorsDoNotSeeMail(t *testing.T) {
	c := startCommon(t)
	box := c.owned(t, "opowner", "op.box")
	c.grant(t, "*", wire.ActionSend|wire.ActionReceive|wire.ActionAck, "op.box")
	conn := c.leading(t, "operator/admin", "op.box")
	if conn.hello.Principal != "operator/admin" {
		t.Errorf("an operator is taken for %q", conn.hello.Principal)
	}
	for _, m := range []wire.Message{newSender(box).batch(sealed(50)), pull(box), subscribe(box),
		&wire.Ack{Mailbox: box, Seqs: ranges(1)}} {
		refused(t, conn.call(m), wire.CodePermissionDenied)
	}
	if info := expect[*wire.MailboxInfo](t, conn.call(&wire.MailboxShow{Name: "op.box"})); info.Owner != "opowner" {
		t.Errorf("an operator sees %+v", info)
	}
	status := expect[*wire.ClusterStatusReply](t, conn.call(&wire.ClusterStatus{}))
	if status.Health != wire.HealthOK || status.CanLose != 1 || len(status.Groups) != 3 || len(status.Nodes) != 3 {
		t.Errorf("status: %+v", status)
	}
	// A service with the same name is another principal.
	if service := c.dial(t, "n1", "admin"); service.hello.Principal != "admin" {
		t.Errorf("the service admin is taken for %q", service.hello.Principal)
	}
}

// TestRevocationEndsEverything checks that subscriptions end and requests are refused once their grant is removed.
func TestRevocationEndsEverything(t *testing.T) {
	c := common.get(t)
	box := c.owned(t, "revowner", "rev.box")
	id := c.grant(t, "revoked", wire.ActionSend|wire.ActionReceive|wire.ActionAck, "rev.box")
	conn := c.leading(t, "revoked", "rev.box")
	sub := conn.request(subscribe(box))
	waiting := pull(box)
	waiting.WaitMillis, waiting.EpochLow, waiting.EpochHigh = 60_000, 9, 9
	pulling := conn.request(waiting)
	newSender(box).put(conn, 1)
	d := conn.next(sub)

	control := c.leader(t, "operator/admin", 0)
	expect[*wire.GrantRemoveReply](t, control.call(&wire.GrantRemove{ID: id}))
	refused(t, control.call(&wire.GrantRemove{ID: id}), wire.CodeNotFound)
	// The subscription ends even if no message comes.
	if end := expect[*wire.SubscriptionEnd](t, conn.answer(sub)); end.Code != wire.CodePermissionDenied {
		t.Errorf("the subscription ended with %v", end.Code)
	}
	refused(t, conn.answer(pulling), wire.CodePermissionDenied)
	for _, m := range []wire.Message{newSender(box).batch(sealed(50)), pull(box), ack(d, 1)} {
		refused(t, conn.call(m), wire.CodeMailboxGone)
	}
	refused(t, conn.call(&wire.Resolve{Name: "rev.box"}), wire.CodePermissionDenied)
	// The owner needs no grant.
	owner := c.leading(t, "revowner", "rev.box")
	if info := expect[*wire.MailboxInfo](t, owner.call(&wire.MailboxShow{Name: "rev.box"})); info.Leased != 1 ||
		info.NextSeq != 2 {
		t.Errorf("the mailbox: %+v", info)
	}
}

// TestAdministratorsStayWithinTheirBounds checks that a principal with admin on a pattern can add grants only within
// it.
func TestAdministratorsStayWithinTheirBounds(t *testing.T) {
	c := common.get(t)
	c.grant(t, "teamlead", wire.ActionAdmin, "bounds.*")
	c.grant(t, "teamhead", wire.ActionAdmin, "bounds.>")
	other := c.grant(t, "nobody", wire.ActionSend, "elsewhere.box")
	lead, head := c.leader(t, "teamlead", 0), c.leader(t, "teamhead", 0)
	for _, x := range []struct {
		resource   string
		lead, head bool
	}{
		{"bounds.box", true, true}, {"bounds.*", true, true}, {"bounds.>", false, true}, {"bounds.a.b", false, true},
		{"bounds", false, false}, {"*.box", false, false}, {">", false, false}, {"*", false, false}, {"elsewhere.box",
			false, false},
	} {
		m := &wire.GrantAdd{Subject: "somebody", Actions: wire.ActionSend, Resource: x.resource}
		for who, may := range map[*testConn]bool{lead: x.lead, head: x.head} {
			added, ok := who.call(m).(*wire.GrantAddReply)
			if ok != may {
				t.Errorf("%s gives rights on %s: %v", who.hello.Principal, x.resource, ok)
			}
			if ok {
				expect[*wire.GrantRemoveReply](t, who.call(&wire.GrantRemove{ID: added.ID}))
			}
		}
	}
	refused(t, lead.call(&wire.GrantRemove{ID: other}), wire.CodeNotFound)
	refused(t, lead.call(&wire.GrantRemove{ID: [8]byte{9}}), wire.CodeNotFound)
	grants := expect[*wire.GrantListReply](t, lead.call(&wire.GrantList{Limit: 1000}))
	if len(grants.Items) != 1 || grants.Items[0].Subject != "teamlead" {
		t.Errorf("the lead sees %+v", grants.Items)
	}
	for _, nobody := range []string{"svc/acme/*", "operator/admin", "Shop", "-shop", "shop-*"} {
		m := &wire.GrantAdd{Subject: nobody, Actions: wire.ActionSend, Resource: "bounds.box"}
		refused(t, lead.call(m), wire.CodeBadRequest)
	}
	for _, bad := range []*wire.GrantAdd{
		{Subject: "a b", Actions: wire.ActionSend, Resource: "bounds.box"}, {Subject: "a", Actions: 1 << 20,
			Resource: "bounds.box"},
		{Subject: "a", Actions: wire.ActionSend, Resource: "bounds..box"},
	} {
		refused(t, lead.call(bad), wire.CodeBadRequest)
	}
}

// TestGrantsAreListedByAnyNode checks that every node lists grants, in pages.
func TestGrantsAreListedByAnyNode(t *testing.T) {
	c := common.get(t)
	var ids [][8]byte
	for i := range 5 {
		ids = append(ids, c.grant(t, "listed", wire.ActionSend, fmt.Sprintf("listed.b%d", i)))
	}
	for _, node := range c.names {
		conn := c.dial(t, node, "listed")
		var got [][8]byte
		m := &wire.GrantList{Subject: "listed", Limit: 2}
		for {
			page := expect[*wire.GrantListReply](t, conn.call(m))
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
		if node == c.leaderOf(t, 0) {
			continue
		}
		operator := c.dial(t, node, "operator/admin")
		eventually(t, node+" to point to the leader", func() bool {
			f := refused(t, operator.call(&wire.GrantRemove{ID: ids[0]}), wire.CodeNotLeader)
			return f.Leader.Node == c.leaderOf(t, 0)
		})
	}
}

// TestRightsNeedAQuorum checks that a node that has not heard from a leader decides no rights: its grants may have been
// removed.
func TestRightsNeedAQuorum(t *testing.T) { simulate(t, testRightsNeedAQuorum) }

func testRightsNeedAQuorum(t *testing.T) {
	c := startCluster(t, 3, 1, nil)
	c.grant(t, "lonely", wire.ActionManage, "lonely.>")
	c.mailbox(t, "lonely", "lonely.box")
	if err := c.stop(); err != nil {
		t.Fatal(err)
	}
	b, err := openNode(t.Context(), c.nodes["n2"])
	if err != nil {
		t.Fatal(err)
	}
	c.mu.Lock()
	c.running["n2"] = b
	c.mu.Unlock()
	conn := c.dial(t, "n2", "lonely")
	for _, m := range []wire.Message{&wire.MailboxList{Limit: 10}, &wire.GrantList{Limit: 10}, &wire.ClusterStatus{}} {
		if f := refused(t, conn.call(m), wire.CodeUnavailable); f.RetryAfterMillis == 0 {
			t.Errorf("%v: when to ask again is not said", m.Type())
		}
	}
	if b.Ready() {
		t.Error("it is ready")
	}
	// An operator can see the state of the node.
	status := expect[*wire.ClusterStatusReply](t, c.dial(t, "n2", "operator/admin").call(&wire.ClusterStatus{}))
	if status.Health != wire.HealthNoQuorum || status.CanLose != 0 {
		t.Errorf("status: %+v", status)
	}
	if err := c.start("n1"); err != nil {
		t.Fatal(err)
	}
	eventually(t, "n2 to be ready", b.Ready)
	list := retry[*wire.MailboxListReply](t, conn, &wire.MailboxList{Limit: 10})
	if len(list.Items) != 1 {
		t.Errorf("with a quorum it lists %+v", list.Items)
	}
	added := retry[*wire.GrantAddReply](t, c.leader(t, "operator/admin", 0),
		&wire.GrantAdd{Subject: "x", Actions: wire.ActionSend, Resource: "x.y"})
	if !slices.Equal(added.Late, []string{"n3"}) {
		t.Errorf("n3 is down, late are %v", added.Late)
	}
}

// TestRevocationHoldsEverywhere checks that every node honours a grant once it was answered, unless the answer names
// the node as late, and that no node does once its removal was answered.
func TestRevocationHoldsEverywhere(t *testing.T) { simulate(t, testRevocationHoldsEverywhere) }

func testRevocationHoldsEverywhere(t *testing.T) {
	testkit.NotInShortRace(t)
	c := startCommon(t)
	control := c.leader(t, "operator/admin", 0)
	conns := map[string]*testConn{}
	for name := range c.nodes {
		conns[name] = c.dial(t, name, "onlooker")
	}
	for i := range 50 {
		added := retry[*wire.GrantAddReply](t, control,
			&wire.GrantAdd{Subject: "onlooker", Actions: wire.ActionStat, Resource: ">"})
		for name, conn := range conns {
			serves := func() bool {
				_, ok := conn.call(&wire.ClusterStatus{}).(*wire.ClusterStatusReply)
				return ok
			}
			if slices.Contains(added.Late, name) {
				eventually(t, "the grant on "+name, serves)
			} else if !serves() {
				t.Fatalf("round %d: %s does not serve a grant that is there", i, name)
			}
		}
		removed := &wire.GrantRemoveReply{}
		if reply := control.call(&wire.GrantRemove{ID: added.ID}); reply.Type() == removed.Type() {
			removed = reply.(*wire.GrantRemoveReply)
		} else {
			refused(t, reply, wire.CodeNotFound) // an answer was lost, and the request repeated
		}
		for name, conn := range conns {
			f, ok := conn.call(&wire.ClusterStatus{}).(*wire.Failure)
			if !ok || f.Code != wire.CodePermissionDenied && !slices.Contains(removed.Late, name) {
				t.Fatalf("round %d: %s serves a grant that is gone, or says %+v", i, name, f)
			}
		}
	}
}

// TestSameGrantIsOne checks that repeating a request for a grant does not make a second grant.
func TestSameGrantIsOne(t *testing.T) {
	c := common.get(t)
	conn := c.leader(t, "operator/admin", 0)
	m := &wire.GrantAdd{Subject: "onegrant", Actions: wire.ActionStat, Resource: "one.box"}
	first := retry[*wire.GrantAddReply](t, conn, m)
	if again := retry[*wire.GrantAddReply](t, conn, m); again.ID != first.ID {
		t.Errorf("the same again is %x, not %x", again.ID, first.ID)
	}
	expect[*wire.GrantRemoveReply](t, conn.call(&wire.GrantRemove{ID: first.ID}))
	if list := expect[*wire.GrantListReply](t,
		conn.call(&wire.GrantList{Subject: "onegrant", Limit: 10})); len(list.Items) != 0 {
		t.Errorf("after its removal there are %+v", list.Items)
	}
}

// TestRepeatedRemovalWaits checks that nobody is told that a grant is gone before that holds on every node, not even a
// client that repeats the removal.
func TestRepeatedRemovalWaits(t *testing.T) { simulate(t, testRepeatedRemovalWaits) }

func testRepeatedRemovalWaits(t *testing.T) {
	c := startCluster(t, 3, 1, nil)
	id := c.grant(t, "someone", wire.ActionManage, "x.>")
	leader := c.leaderOf(t, 0)
	away := slices.DeleteFunc(slices.Clone(c.names), func(n string) bool { return n == leader })[0]
	if err := c.stop(away); err != nil {
		t.Fatal(err)
	}
	first, second := c.dial(t, leader, "operator/admin"), c.dial(t, leader, "operator/admin")
	removal := first.request(&wire.GrantRemove{ID: id})
	eventually(t, "the removal to be applied", func() bool {
		return len(expect[*wire.GrantListReply](t,
			second.call(&wire.GrantList{Subject: "someone", Limit: 10})).Items) == 0
	})
	second.request(&wire.GrantRemove{ID: id})
	for range 3 {
		second.call(&wire.Ping{}) // an answer that does not wait comes before the pong
		first.call(&wire.Ping{})
	}
	if len(first.early)+len(second.early) != 0 {
		t.Errorf("a node is cut off, and came %+v, %+v", first.early, second.early)
	}
	// When the node is back, it learns of the removal.
	if err := c.start(away); err != nil {
		t.Fatal(err)
	}
	if reply := expect[*wire.GrantRemoveReply](t, first.answer(removal)); len(reply.Late) != 0 {
		t.Errorf("late are %v", reply.Late)
	}
	refused(t, second.answer(second.last-3), wire.CodeNotFound)
}

// TestRightTakenBackWhileACommandWaits checks that a command has no effect if it was allowed, but its right was removed
// while it waited for room.
func TestRightTakenBackWhileACommandWaits(t *testing.T) {
	simulate(t, testRightTakenBackWhileACommandWaits)
}

func testRightTakenBackWhileACommandWaits(t *testing.T) {
	room := new(gate)
	c := startCluster(t, 1, 1, func(o *broker.Options) {
		o.Testing.WrapMail = func(g server.Mail) server.Mail { return &gatedMail{g, room} }
	})
	box := c.owned(t, "waitowner", "waits.box")
	owner, control := c.dial(t, "n1", "waitowner"), c.dial(t, "n1", "operator/admin")
	newSender(box).put(owner, 1)
	id := c.grant(t, "late", wire.ActionReceive|wire.ActionAck, "waits.box")
	leased := expect[*wire.Deliver](t, c.dial(t, "n1", "late").call(pull(box)))
	expect[*wire.GrantRemoveReply](t, control.call(&wire.GrantRemove{ID: id}))
	for _, x := range []struct {
		name    string
		actions wire.Actions
		on      string
		m       wire.Message
	}{
		{"send", wire.ActionSend, "waits.box", newSender(box).batch(sealed(50))},
		{"session put", wire.ActionSend, "waits.box", &wire.SessionPut{Mailbox: box, Inits: [][]byte{sessionHeader()}}},
		{"ack", wire.ActionAck, "waits.box", ack(leased, 1)},
		{"create", wire.ActionManage, "waits.new", &wire.MailboxCreate{Items: []wire.MailboxNew{{Name: "waits.new",
			ID: random16()}}}},
		{"delete", wire.ActionManage, "waits.box", &wire.MailboxDelete{Name: "waits.box", ID: box.ID}},
	} {
		id := c.grant(t, "late", x.actions, x.on)
		conn := c.dial(t, "n1", "late")
		waits := room.shut()
		request := conn.request(x.m)
		<-waits
		expect[*wire.GrantRemoveReply](t, control.call(&wire.GrantRemove{ID: id}))
		room.open()
		if f, ok := conn.answer(request).(*wire.Failure); !ok || f.Code != wire.CodePermissionDenied {
			t.Errorf("%s: %+v", x.name, f)
		}
	}
	info := expect[*wire.MailboxInfo](t, owner.call(&wire.MailboxShow{Name: "waits.box"}))
	if info.NextSeq != 2 || info.Leased != 1 {
		t.Errorf("the mailbox: %+v", info)
	}
	// A change of grants that does not concern the right does not stop the command.
	waits := room.shut()
	request := owner.request(newSender(box).batch(sealed(50)))
	<-waits
	c.grant(t, "other", wire.ActionSend, "elsewhere.box")
	room.open()
	if f, ok := owner.answer(request).(*wire.Failure); ok {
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
	simulate(t, testRightTakenBackWhileADeliveryIsMade)
}

func testRightTakenBackWhileADeliveryIsMade(t *testing.T) {
	for name, m := range map[string]func(wire.MailboxRef) wire.Message{
		"pull":         func(box wire.MailboxRef) wire.Message { return pull(box) },
		"subscription": func(box wire.MailboxRef) wire.Message { return subscribe(box) },
	} {
		h := newHeld()
		c := startCluster(t, 1, 1, h.inFrontOfHeaders)
		box := c.owned(t, "made", "made.box")
		s := newSender(box)
		s.put(c.dial(t, "n1", "made"), 1)
		id := c.grant(t, "reader", wire.ActionReceive, "made.box")
		conn, control := c.dial(t, "n1", "reader"), c.dial(t, "n1", "operator/admin")
		h.armed.Store(true)
		request := conn.request(m(box))
		<-h.reached
		expect[*wire.GrantRemoveReply](t, control.call(&wire.GrantRemove{ID: id}))
		close(h.goOn)
		switch end := conn.answer(request).(type) {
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
		c.grant(t, "reader", wire.ActionReceive, "made.box")
		d := expect[*wire.Deliver](t, conn.call(pull(box)))
		if len(d.Items) != 1 || d.Items[0].Attempts != 1 || len(d.Sessions[0].Init) == 0 {
			t.Errorf("%s: afterwards came %v, attempts %v, of %d sessions", name, seqs(d), attempts(d), len(d.Sessions))
		}
	}
}

// A right to a mailbox does not extend to another mailbox that is created under its id, whatever the connection
// remembers.
func TestARightEndsWithItsMailbox(t *testing.T) {
	c := common.get(t)
	first := c.owned(t, "rebornowner", "reborn.one")
	c.grant(t, "rebornsender", wire.ActionSend, "reborn.one")
	conn := c.leading(t, "rebornsender", "reborn.one")
	s := newSender(first)
	s.put(conn, 1)

	owner := c.leading(t, "rebornowner", "reborn.one")
	expect[*wire.Done](t, owner.call(&wire.MailboxDelete{Name: "reborn.one", ID: first.ID}))
	refused(t, conn.call(s.batch(sealed(50))), wire.CodeMailboxGone)

	second := "reborn.two"
	for i := 0; c.groupOf(second) != c.groupOf("reborn.one"); i++ {
		second = fmt.Sprintf("reborn.two%d", i)
	}
	c.grant(t, "rebornother", wire.ActionManage, second)
	other := c.leading(t, "rebornother", second)
	made := expect[*wire.MailboxCreateReply](t,
		other.call(&wire.MailboxCreate{Items: []wire.MailboxNew{{Name: second, ID: first.ID}}}))
	if made.Items[0].Code != wire.CodeOK {
		t.Fatal(made.Items[0].Code)
	}
	refused(t, conn.call(s.batch(sealed(50))), wire.CodeMailboxGone)
	// The right does not count in another group either.
	elsewhere := "reborn.three"
	for i := 0; c.groupOf(elsewhere) == c.groupOf("reborn.one"); i++ {
		elsewhere = fmt.Sprintf("reborn.three%d", i)
	}
	foreign := wire.MailboxRef{Slot: wire.SlotOf(elsewhere), ID: first.ID}
	refused(t, c.leading(t, "rebornsender", elsewhere).call(newSender(foreign).batch(sealed(50))), wire.CodeMailboxGone)
	expect[*wire.Done](t, other.call(&wire.MailboxDelete{Name: second, ID: first.ID}))
}
