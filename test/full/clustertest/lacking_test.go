package clustertest

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/pki"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/wire"
)

// lacking is a fleet of six nodes and two mail groups, so the groups share no node.
type lacking struct {
	*fleet
	names      []string // of the mailboxes that start with "team.", in order
	lab, inbox *Postbox // in groups 1 and 2
}

const lackingQuota = 25

func TestNodesThatLackGroups(t *testing.T) { Simulate(t, testNodesThatLackGroups) }

func testNodesThatLackGroups(t *testing.T) {
	l := &lacking{fleet: newSpreadFleet(t, 6, 2, func(o *broker.Options) {
		o.Mailboxes, o.SharePercent = 4*lackingQuota, 25
	})}
	l.stopLoad()
	if one, two := l.lacking(2), l.holders(2); len(two) != 3 || len(one) != 3 || !slices.Equal(one, l.sorted(1)) {
		t.Fatalf("the groups are on %v and %v", one, two)
	}
	l.Grant(t, "team", wire.ActionManage, "team.>")
	for n := range lackingQuota {
		l.names = append(l.names, fmt.Sprintf("team.%02d", n))
		l.Mailbox(t, "team", l.names[n])
	}
	l.listings()
	l.quota()
	l.receipts()
	l.clientFeatures()
	l.operatorCommands()
	l.withoutAGroup()
	l.whileAGroupMoves()
}

// listed returns the names in all pages of a listing, or the failure of a page.
func listed(conn *Conn, m wire.MailboxList) (names []string, _ *wire.Failure) {
	for {
		reply := conn.Call(&m)
		page, ok := reply.(*wire.MailboxListReply)
		if !ok {
			return nil, Expect[*wire.Failure](conn.T, reply)
		}
		if len(page.Items) > int(m.Limit) {
			conn.T.Fatalf("a page has %d items", len(page.Items))
		}
		for _, item := range page.Items {
			names = append(names, item.Name)
		}
		if m.After = page.Next; m.After == "" {
			return names, nil
		}
	}
}

func (l *lacking) lists(node, principal string, m wire.MailboxList, want []string) {
	l.T.Helper()
	conn := l.Dial(l.T, node, principal)
	defer conn.Close()
	if got, failure := listed(conn, m); failure != nil || !slices.Equal(got, want) {
		l.T.Errorf("%s lists %v for %s, not %v: %+v", node, got, principal, want, failure)
	}
}

// sorted returns the voters of a group in ascending order.
func (l *lacking) sorted(group uint16) []string {
	return slices.Sorted(slices.Values(l.holders(group)))
}

func (l *lacking) namesIn(group uint16) []string {
	return slices.DeleteFunc(slices.Clone(l.names), func(name string) bool { return l.GroupOf(name) != group })
}

// Every node gives whole answers, and applies the caller's permissions to the groups that it lacks.
func (l *lacking) listings() {
	t := l.T
	allowed := []string{l.namesIn(1)[0], l.namesIn(2)[0]}
	for _, name := range allowed {
		l.Grant(t, "guest", wire.ActionStat, name)
	}
	slices.Sort(allowed)
	// The node that holds a group must know the caller's address and account too.
	control := l.Leader(t, "operator/admin", 0)
	Retry[*wire.AddressChangeReply](t, control, Tie("guest", "0.0.0.0/0"))
	add := &wire.AccountChange{
		Action: wire.AccountAdd, Name: "ann", Role: wire.RoleViewer, ID: [8]byte{1}, Invitation: [32]byte{1},
	}
	Retry[*wire.Done](t, control, add)
	l.Certs["person/ann"] = *SignIn(t, l.NewIssuer(t, "web"), pki.SignIn{Name: "ann", Account: add.ID}, time.Hour)
	for _, node := range l.Up() {
		l.lists(node, "person/ann", wire.MailboxList{Prefix: "team.", Limit: 100}, l.names)
		l.lists(node, "team", wire.MailboxList{Limit: 4}, l.names)
		l.lists(node, "guest", wire.MailboxList{Limit: 1}, allowed)
		l.lists(node, "stranger", wire.MailboxList{Limit: 100}, nil)
		l.lists(node, "operator/admin", wire.MailboxList{Prefix: "team.1", Limit: 100}, l.names[10:20])
		l.lists(node, "team", wire.MailboxList{Group: 2, Limit: 5}, l.namesIn(2))

		lookup := &wire.KeyLookup{By: wire.LookupPrincipal, Principal: "team", Limit: 100}
		for principal, want := range map[string]int{"team": len(l.names), "guest": 2} {
			if got := Expect[*wire.KeyLookupReply](t, l.Dial(t, node, principal).Call(lookup)); len(got.Items) != want {
				t.Errorf("%s finds %d key records for %s", node, len(got.Items), principal)
			}
		}
		principals := l.Dial(t, node, "operator/admin").Call(&wire.PrincipalList{Only: "team", Limit: 1})
		if got := Expect[*wire.PrincipalListReply](t, principals).Items[0].Mailboxes; got != lackingQuota {
			t.Errorf("%s counts %d mailboxes of one owner", node, got)
		}
	}
}

// The quota covers both groups, although no leader holds both.
func (l *lacking) quota() {
	for group := range uint16(2) {
		name := "team.more"
		for l.GroupOf(name) != group+1 {
			name += "e"
		}
		m := &wire.MailboxCreate{Items: []wire.MailboxNew{{Name: name, ID: Random16()}}}
		got := Retry[*wire.MailboxCreateReply](l.T, l.Leading(l.T, "team", name), m)
		if got.Items[0].Code != wire.CodeFull {
			l.T.Errorf("creating a mailbox beyond the quota in group %d: %v", group+1, got.Items[0].Code)
		}
	}
}

func (l *lacking) receipts() {
	t := l.T
	lab, inbox := ReceiptPairIn(t, l.Cluster)
	publish := &wire.KeyRecordPublish{Mailbox: lab.Ref, Name: lab.Name}
	for range 2 { // Waiting receipts are counted for a mailbox that has replaced a key.
		publish.Version, publish.Record = publish.Version+1, Sealed(100)
		Retry[*wire.Done](t, lab.Conn, publish)
		publish.PreviousHash = sha256.Sum256(publish.Record)
	}
	tellEveryOutcome(t, lab, inbox)
	l.lab, l.inbox = lab, PostboxIn(t, l.Cluster, "patient", "inbox.next", 2)
	l.recreatedReceiptMailbox()
}

// An import creates a mailbox again with its former ID, while the nodes of other groups may have cached the old one.
func (l *lacking) recreatedReceiptMailbox() {
	t := l.T
	lab := PostboxIn(t, l.Cluster, "lab", "lab.again", 1, OpensReceipts)
	lab.Ask(l.inbox, 1)
	Retry[*wire.Done](t, lab.Conn, &wire.MailboxDelete{Name: lab.Name, ID: lab.Ref.ID})
	create := &wire.MailboxCreate{Items: []wire.MailboxNew{{Name: lab.Name, ID: lab.Ref.ID}}}
	Retry[*wire.MailboxCreateReply](t, lab.Conn, create)
	lab.Set(OpensReceipts.Setting, OpensReceipts.Value)
	ids := lab.Ask(l.inbox, 1)
	l.inbox.Consume(2)
	lab.Told(wire.ReceiptAcknowledged, l.inbox.Name, ids...)
}

func (l *lacking) clientFeatures() {
	t, ctx := l.T, l.T.Context()
	l.Grant(t, "shop", wire.ActionManage|wire.ActionSend, "shop.>")
	shop, names := l.Connect("shop", pki.Service), []string{"shop.a", "shop.b"}
	for l.GroupOf(names[0]) == l.GroupOf(names[1]) {
		names[1] += "b"
	}
	for _, name := range names {
		Try(shop.CreateMailbox(ctx, name)).In(t)
	}
	for _, result := range Try(shop.Fanout(ctx, names, []byte("to both"))).In(t) {
		Check(t, result.Err)
	}

	// A pattern gets the message of each group, and makes dead letters of them.
	working, stop := context.WithTimeout(ctx, 3*time.Second)
	defer stop()
	Check(t, shop.Work(working, "shop.>", func(context.Context, *client.Message) error {
		return client.NeverAgain(context.Canceled)
	}))
	for _, name := range names {
		dead := Try(client.Collect(shop.DeadMessages(ctx, client.DeadFilter{Mailbox: name}))).In(t)
		if len(dead) != 1 || Try(shop.RequeueDead(ctx, name, dead[0].Seq)).In(t) != 1 {
			t.Fatalf("%s has %d dead letters to requeue", name, len(dead))
		}
	}
	if renewed := Try(shop.RenewKeys(ctx, "shop.>")).In(t); slices.ContainsFunc(renewed, func(r client.Result) bool {
		return r.Err != nil
	}) {
		t.Errorf("renewing keys: %+v", renewed)
	}

	var file bytes.Buffer
	Try(shop.Export(ctx, &file, client.TransferOptions{})).In(t)
	for _, name := range names {
		Check(t, shop.DeleteMailbox(ctx, name))
	}
	Try(shop.Import(ctx, bytes.NewReader(file.Bytes()), client.TransferOptions{})).In(t)

	o := client.FromContext(filepath.Join(l.IDs, "shop.toml"))
	o.Identity = Try(envelope.NewIdentity("shop")).In(t)
	next := Try(client.Connect(ctx, o)).In(t)
	defer next.Close()
	if moved := Try(shop.HandOver(ctx, next)).In(t); !slices.Equal(moved, names) {
		t.Errorf("the rekey has transferred %v", moved)
	}
	for _, name := range names {
		if got := Try(next.Receive(ctx, name, client.Wait(time.Second))).In(t); len(got) != 1 ||
			string(got[0].Body) != "to both" {
			t.Errorf("%s has %d messages after export, import and rekey", name, len(got))
		}
	}
}

func (l *lacking) operatorCommands() {
	t, ctx := l.T, l.T.Context()
	// The leader of the control group lacks one of the two groups.
	for group := range uint16(2) {
		name := l.namesIn(group + 1)[0]
		l.names = slices.DeleteFunc(l.names, func(other string) bool { return other == name })
		Refused(t, l.Leader(t, "operator/admin", 0).Call(&wire.MailboxErase{Name: name, ID: Random16()}),
			wire.CodeMailboxGone)
		id := Try(l.ops.EraseMailbox(ctx, name)).In(t)
		var e *admin.Erasure
		Eventually(t, "the erasure", func() bool {
			e = Try(l.ops.Erasure(ctx, name, id)).In(t)
			return unerased(e) == ""
		})
		if len(e.Nodes) != 6 {
			t.Errorf("the certificate names %+v", e.Nodes)
		}
		Refused(t, l.Leader(t, "operator/admin", 0).Call(&wire.MailboxErase{Name: name, ID: Random16()}),
			wire.CodeNotFound)
	}
	Try(l.ops.RotateDataKeys(ctx)).In(t)
	Eventually(t, "the key rotation", func() bool {
		keys := Try(l.ops.KeyStatus(ctx)).In(t)
		return len(keys) == 6 && !slices.ContainsFunc(keys, func(k admin.NodeKeys) bool {
			return k.Err != nil || k.OldKeys > 0
		})
	})
	for _, node := range l.Up() {
		Eventually(t, "that "+node+" may restart", func() bool { return Try(l.ops.CheckNode(ctx, node)).Err == nil })
		m := &wire.ClockConfirm{Group: 1, TimeMillis: time.Now().UnixMilli()}
		if leader := l.LeaderOf(t, 1); node != leader {
			hint := Refused(t, l.Dial(t, node, "operator/admin").Call(m), wire.CodeNotLeader)
			if hint.Leader.Node != leader {
				t.Errorf("%s takes %q for the leader", node, hint.Leader.Node)
			}
		}
	}
	// The topic's subscribers have no titles, which the nodes must report even for the groups that they lack.
	const unsigned = `mailboxes_in_trouble unsigned: "3 mailbox`
	const expected = `no_kit|no_backups|no_schedule|memory_high|disk_slow|mailbox_check key_unsigned|names_unsigned|` +
		unsigned
	const nothingElse = `^((` + expected + `).*\n)*$`
	if s := l.Finds("no_kit", unsigned, nothingElse); !s.Upgraded() || s.Health != admin.HealthOK || s.CanLose != 1 {
		t.Errorf("the status is %+v", s)
	}
}

// Groups gain and lose copies, and then leave their leaders. Listings are whole or unavailable, and each receipt is
// stored once.
func (l *lacking) whileAGroupMoves() {
	t, ctx := l.T, l.T.Context()
	l.add("n7")
	l.settle()
	l.lists("n7", "team", wire.MailboxList{Limit: 3}, l.names) // It holds no mail group.
	var ids [][16]byte
	watched := l.Up()
	busyUntil := func(what string, done func() bool) {
		Eventually(t, what, func() bool {
			for _, node := range watched {
				conn := l.Dial(t, node, "team")
				got, failure := listed(conn, wire.MailboxList{Limit: 10})
				if conn.Close(); failure == nil && !slices.Equal(got, l.names) ||
					failure != nil && failure.Code != wire.CodeUnavailable && failure.Code != wire.CodeNotLeader {
					t.Fatalf("%s lists %v: %+v", node, got, failure)
				}
			}
			ids = append(ids, l.lab.Ask(l.inbox, 1)...)
			l.inbox.Connect(l.Cluster)
			l.inbox.Consume(1)
			time.Sleep(500 * time.Millisecond)
			return done()
		})
	}
	copies := func(n int) {
		Check(t, l.ops.SetCopies(ctx, n))
		busyUntil("the moves", func() bool {
			now := l.layout()
			return now.Settled() && len(now.Groups[1].Voters) == n && len(now.Groups[2].Voters) == n
		})
	}
	copies(5)
	copies(3)
	for _, group := range []uint16{2, 1} { // The outbox moves first, and then the mailbox for the receipts.
		leaving := l.LeaderOf(t, group)
		watched = slices.DeleteFunc(watched, func(node string) bool { return node == leaving })
		Check(t, l.ops.RemoveNode(ctx, leaving))
		busyUntil("the removal", func() bool { _, ended := l.ended.Load(leaving); return ended })
		l.isTold(leaving)
	}
	l.lab.Connect(l.Cluster)
	l.lab.Told(wire.ReceiptAcknowledged, l.inbox.Name, ids...)
	l.AwaitMetric(t, "sealmq_receipts_waiting", "", 0)
}

// While all nodes of a group are down, no answer about it looks complete, and the other group works.
func (l *lacking) withoutAGroup() {
	t := l.T
	// The control group keeps its quorum if the group with its only learner fails.
	layout, lost := l.layout(), uint16(1)
	if slices.ContainsFunc(l.holders(2), func(node string) bool { return !layout.Node(node).Voter }) {
		lost = 2
	}
	down, left := l.sorted(lost), l.lacking(lost)
	waiting := l.lab.Ask(l.inbox, 1)
	l.lab.Set(wire.SettingPause, wire.PauseSending)
	l.inbox.Consume(1)
	for _, node := range down {
		l.down(node)
	}
	l.Finds(fmt.Sprintf(`no_quorum .*group %d needs 2 of 3 nodes; missing: %s`, lost, strings.Join(down, ".*")))
	for _, node := range left {
		l.lists(node, "team", wire.MailboxList{Group: 3 - lost, Limit: 10}, l.namesIn(3-lost))
		conn := l.Dial(t, node, "operator/admin")
		for _, m := range []wire.Message{
			&wire.MailboxList{Limit: 10}, &wire.MailboxList{Group: lost, Limit: 10}, &wire.PrincipalList{Limit: 10},
			&wire.KeyLookup{By: wire.LookupPrincipal, Principal: "team", Limit: 10},
		} {
			Refused(t, conn.Call(m), wire.CodeUnavailable)
		}
	}
	for _, node := range down {
		l.launch(node)
	}
	Eventually(t, "the nodes", func() bool { return len(l.Up()) == 6 })
	l.settle()
	l.lab.Connect(l.Cluster)
	l.inbox.Connect(l.Cluster)
	l.lab.Set(wire.SettingPause, 0)
	l.lab.Told(wire.ReceiptAcknowledged, l.inbox.Name, waiting...)
}
