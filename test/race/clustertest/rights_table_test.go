package clustertest

import (
	"crypto/tls"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/tree"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/wire"
)

// tableBox is the mailbox that the requests of the table are about, and tableOwner its owner.
const tableBox, tableOwner = "table.box", "tableowner"

// rightsTable has every message that a client may send, with who may send it. A request may fail for any other reason,
// and must leave the cluster as the next one needs it.
func rightsTable(name string, box wire.MailboxRef) []rightsRow {
	const (
		send, receive, ack, peek  = wire.ActionSend, wire.ActionReceive, wire.ActionAck, wire.ActionPeek
		stat, manage, keys, admin = wire.ActionStat, wire.ActionManage, wire.ActionKeys, wire.ActionAdmin
	)
	other, accessRecords := [16]byte{1}, &wire.AuditList{Limit: 1}
	accessRecords.SetGroup(1)
	topic, ownName := &wire.MailboxList{Limit: 9}, &wire.GrantAdd{Subject: "recipients.*", Actions: manage}
	topic.SetTopic("table.>")
	ownName.SetResource(wire.OwnName)
	damage, kit := new(wire.BackupCreate), new(wire.BackupVerified)
	damage.SetDamage(wire.BackupDamage{Backup: 1, Objects: 1})
	kit.SetKit(wire.BackupKit{MadeMillis: 1})
	title := [][]byte{SignedTitle(tableOwner, tableBox)}
	administersOrOwns := func(a actor) bool { return onAll(admin)(a) || ownerOnly(a) }
	return []rightsRow{
		{&wire.Ping{}, everybody},
		{&wire.SlotMap{}, everybody},

		{NewSender(box).Batch(Sealed(50)), onBox(send)},
		{sendMany(NewSender(box).Batch(Sealed(50))), onBox(send)},
		{FanoutTo(Sealed(50), box), onBox(send)},
		{&wire.SessionPut{Mailbox: box, Inits: [][]byte{SessionHeader()}}, onBox(send)},
		{&wire.SessionGet{Mailbox: box, IDs: [][16]byte{other}}, onBox(receive)},
		{Pull(box), onBox(receive)},
		{Subscribe(box), onBox(receive)},
		{&wire.Ack{Mailbox: box, Seqs: Ranges(1)}, onBox(ack)},
		{&wire.PatternSubscribe{Group: 1, Pattern: ">"}, func(a actor) bool { return isService(a) }},
		{&wire.AckMany{Acks: []wire.Leased{{Mailbox: box, Seqs: Ranges(1)}}}, onBox(ack)},
		{&wire.ReceiptResolve{Mailbox: box, Seq: 1}, onBox(ack)},
		{&wire.AckReceipts{Mailbox: box, Init: SessionHeader(), Items: []wire.AckReceipt{{Seq: 1}}}, onBox(ack)},
		{&wire.Nack{Mailbox: box, Seqs: Ranges(1), Code: wire.NackBadSeal}, onBox(ack)},
		{&wire.Extend{Mailbox: box, Seqs: Ranges(1)}, onBox(ack)},
		{&wire.Peek{Mailbox: box, Before: 1}, onBox(peek | stat)},
		{&wire.Browse{Mailbox: box, Limit: 1}, onBox(stat)},
		{&wire.Browse{Mailbox: box, Limit: 1, Bodies: true}, onBox(peek | stat)},
		{&wire.PieceGet{Mailbox: box, Seq: 1, Options: wire.Options{{Tag: 1}}}, onBox(peek | stat)},
		{&wire.Import{Mailbox: box}, ownerOnly},
		{&wire.UploadShow{Mailbox: box}, onBox(send)},
		{&wire.PieceGet{Mailbox: box, Seq: 1}, onBox(receive)},

		{&wire.MailboxCreate{Items: []wire.MailboxNew{{Name: name, ID: other}}}, onName(manage)},
		{&wire.MailboxEnsure{Items: []wire.MailboxWanted{{Name: name}}}, mayOwn},
		{&wire.MailboxEnsure{Items: []wire.MailboxWanted{{Name: name, ID: other, Record: []byte{1}}}}, mayOwn},
		{&wire.MailboxShow{Name: name}, onBox(stat)},
		{&wire.MailboxExplain{Name: name}, onBox(stat)},
		{&wire.MailboxSurvey{Group: 1, Limit: 1}, onAll(stat)},
		{&wire.NodeShow{}, onAll(stat)},
		{&wire.MailboxList{Limit: 9}, onBox(stat)},
		{topic, onBox(send)},
		{&wire.MailboxDelete{Name: name, ID: other}, onBox(manage)},
		{&wire.MailboxSet{Name: name, ID: box.ID, Settings: []wire.SettingValue{{Setting: wire.SettingLease}}},
			onBox(manage)},
		{&wire.MailboxSet{Name: name, ID: box.ID, Settings: []wire.SettingValue{{Setting: wire.SettingKeys}}},
			ownerOnly},
		{&wire.MailboxSet{Name: name, ID: box.ID, Settings: []wire.SettingValue{{Setting: wire.SettingKeysLast}}},
			ownerOnly},
		{&wire.DeadList{Name: name, Limit: 1}, onBox(stat)},
		{&wire.DeadMove{Mailbox: box, Seqs: Ranges(1), Remove: true}, onBox(manage)},
		{&wire.MailboxProlong{Mailbox: box}, onBox(manage)},
		{&wire.MailboxRetry{Mailbox: box}, onBox(manage)},
		{&wire.MailboxPurge{Mailbox: box, States: 1 << wire.StateDead, Before: 1}, onBox(manage)},
		{&wire.UploadList{Name: name, Limit: 1}, onBox(stat)},
		{&wire.UploadDiscard{Mailbox: box, Seqs: Ranges(1)}, onBox(manage)},
		{&wire.MessageDelete{Mailbox: box, Seqs: Ranges(1)}, ownerOnly},
		{&wire.RetainedDiscard{Mailbox: box}, ownerOnly},
		{&wire.ScheduledList{Name: name, Limit: 1}, onBox(stat)},
		{&wire.ScheduledCancel{Mailbox: box, Seqs: Ranges(1)}, onBox(manage)},
		{&wire.ScheduledCancel{Mailbox: box, IDs: [][16]byte{other}}, onBox(send)},

		{&wire.KeyRecordPublish{Mailbox: box, Name: name, Version: 1, Record: []byte{1}}, ownerOnly},
		{&wire.Resolve{Name: name}, onBox(send, receive, ack, stat, manage, keys)},
		{&wire.KeyLookup{By: wire.LookupPrincipal, Principal: tableOwner, Limit: 9}, onBox(send, stat)},
		{&wire.KeyringGet{Mailbox: box}, ownerOnly},
		{&wire.KeyringPut{Mailbox: box, Version: 1, Keyring: []byte{1}}, ownerOnly},
		{&wire.LabelsGet{Name: name}, onBox(send, receive, ack, stat, manage, keys)},
		{&wire.LabelsPut{Mailbox: box, Labels: []byte{1}}, ownerOnly},

		{&wire.GrantAdd{Subject: "somebody", Actions: send, Resource: name}, onName(admin)},
		{ownName, onAll(admin)},
		{&wire.GrantList{Subject: "somebody", Limit: 9}, func(a actor) bool { return onName(admin)(a) || inspects(a) }},
		{&wire.GrantRemove{ID: [8]byte{1}}, func(a actor) bool { return a.has(admin) }}, // "none that you administer"
		{&wire.BlockAdd{Subject: "Nobody"}, onAll(admin)},
		{&wire.BlockRemove{Subject: "nobody"}, onAll(admin)},
		{&wire.KeyRevoke{Subject: "nobody"}, operatorsOnly},
		{&wire.BlockList{Limit: 1}, inspects},
		{&wire.AddressChange{Subject: "nobody", Remove: true}, operatorsOnly},
		{&wire.AddressList{Limit: 1}, inspects},
		{&wire.ConnectionList{}, everybody},
		{&wire.ConnectionList{Only: tableOwner}, func(a actor) bool { return inspects(a) || ownerOnly(a) }},
		{&wire.ConnectionList{Mailbox: name}, onBox(stat)},
		{&wire.ConnectionClose{}, onAll(admin)},
		{&wire.PrincipalList{Limit: 1}, inspects},
		{&wire.AuditList{Limit: 1}, inspects},
		{accessRecords, inspects},
		{&wire.AuditNote{Drill: 1}, operatorsOnly},
		{&wire.AuditNote{Report: [32]byte{1}}, func(a actor) bool { return operatorsOnly(a) || isViewer(a) }},
		{&wire.CertificatePut{Certificate: []byte{1}}, func(a actor) bool { return a.name == "operator/admin" }},
		{&wire.CertificateGet{}, func(a actor) bool { return !strings.HasPrefix(a.name, "person/") }},
		{&wire.StatementPut{Statements: title}, administersOrOwns},
		{&wire.StatementPut{Statements: [][]byte{SignedTitle(tableOwner, "old")}, Withdraw: true}, administersOrOwns},
		{&wire.StatementPut{Statements: [][]byte{SignedTitle("*", tableBox)}}, onAll(admin)},
		{&wire.StatementList{Name: tableOwner, Mailbox: name}, everybody},
		{&wire.StatementList{}, inspects},

		{&wire.QuotaSet{Owner: "nobody"}, operatorsOnly},
		{&wire.QuotaList{}, inspects},
		{&wire.QuotaList{Only: tableOwner}, func(a actor) bool { return inspects(a) || ownerOnly(a) }},
		{&wire.MetadataGet{Principal: tableOwner}, func(a actor) bool { return inspects(a) || ownerOnly(a) }},
		{&wire.MetadataGet{Principal: "nobody", Group: 1}, inspects},
		{&wire.MetadataErase{Principal: "nobody"}, operatorsOnly},
		{&wire.AccountChange{Action: wire.AccountRemove, Name: "nobody"}, operatorsOnly},
		{&wire.AccountList{Limit: 1}, func(a actor) bool { return inspects(a) || issuersOnly(a) }},
		{&wire.AccountStore{Name: "nobody", Sealed: []byte{1}}, issuersOnly},
		{&wire.IssuerNote{}, issuersOnly},

		{&wire.ClusterStatus{}, onAll(stat)},
		{&wire.NodeList{}, onAll(stat)},
		{&wire.NodeChange{Action: wire.NodeCancel, Node: "n1"}, operatorsOnly},
		{&wire.ClusterSet{Copies: 3}, operatorsOnly},
		{&wire.HistoryGet{StepMillis: 60_000}, onAll(stat)},
		{&wire.HistoryGet{Mailbox: name, StepMillis: 60_000}, onBox(stat)},
		{&wire.ClockConfirm{}, onAll(admin)},
		{&wire.UpgradeFinish{Level: 255}, onAll(admin)},

		{&wire.BackupInit{}, operatorsOnly},
		{&wire.BackupSchedule{}, operatorsOnly},
		{&wire.BackupCreate{}, operatorsOnly},
		{&wire.BackupCancel{}, operatorsOnly},
		{&wire.BackupVerified{}, verifies},
		{damage, verifies},
		{kit, operatorsOnly},
		{&wire.BackupOpen{}, operatorsOnly},
		{&wire.BackupStatus{}, onAll(stat)},

		{&wire.NodeRestart{}, operatorsOnly},
		{&wire.KeyStatus{}, inspects},
		{&wire.KeyRotate{Root: true}, onAll(admin)},
		{&wire.MailboxErase{Name: name, ID: other}, onAll(admin)},
		{&wire.ErasureGet{Name: name}, inspects},
	}
}

type rightsRow struct {
	m   wire.Message
	may func(actor) bool
}

// actor is a principal with one grant, or with what amounts to that.
type actor struct {
	name    string
	actions wire.Actions
	on      string
}

func (a actor) has(actions wire.Actions) bool {
	if a.actions&wire.ActionAdmin != 0 {
		a.actions |= wire.ActionStat | wire.ActionManage
	}
	return a.actions&actions == actions
}

func everybody(actor) bool       { return true }
func ownerOnly(a actor) bool     { return a.name == tableOwner }
func isService(a actor) bool     { return !strings.Contains(a.name, "/") }
func operatorsOnly(a actor) bool { return a.name == "operator/admin" || a.name == "person/operator" }
func issuersOnly(a actor) bool   { return a.name == "issuer/web" }
func inspects(a actor) bool      { return onAll(wire.ActionAdmin)(a) || isViewer(a) }
func isViewer(a actor) bool      { return a.name == "person/viewer" || strings.HasPrefix(a.name, "viewer/") }
func verifies(a actor) bool      { return operatorsOnly(a) || a.name == "viewer/job" }
func mayOwn(a actor) bool        { return onName(wire.ActionManage)(a) && !operatorsOnly(a) }

func onAll(actions wire.Actions) func(actor) bool {
	return func(a actor) bool { return a.on == ">" && a.has(actions) }
}

func onName(actions wire.Actions) func(actor) bool {
	return func(a actor) bool { return (a.on == ">" || a.on == tableBox) && a.has(actions) }
}

// onBox allows the owner, and whoever has one of the sets of actions.
func onBox(oneOf ...wire.Actions) func(actor) bool {
	return func(a actor) bool {
		return ownerOnly(a) || slices.ContainsFunc(oneOf, func(actions wire.Actions) bool { return onName(actions)(a) })
	}
}

func TestEveryMessageHasItsRight(t *testing.T) {
	listed := slices.Clone(OwnRequests)
	for _, row := range rightsTable(tableBox, wire.MailboxRef{}) {
		listed = append(listed, row.m.Type())
	}
	for _, typ := range wire.Types() {
		if wire.CheckFromClient(wire.PhaseOpen, typ, 1) == nil && !slices.Contains(listed, typ) {
			t.Errorf("who may send %v? Add it to rightsTable", typ)
		}
	}

	c := StartCluster(t, 1, 1, func(o *broker.Options) { o.LogNames = true })
	creating := c.Grant(t, tableOwner, wire.ActionManage, tableBox)
	box := c.Mailbox(t, tableOwner, tableBox)
	control := c.Leader(t, "operator/admin", 0)
	Retry[*wire.GrantRemoveReply](t, control, &wire.GrantRemove{ID: creating})
	actors := []actor{
		{name: tableOwner}, {name: "stranger"}, {"operator/admin", wire.ActionAdmin, ">"},
		{"all-here", wire.AllActions, tableBox}, {"all-elsewhere", wire.AllActions, "*"},
		{"all", wire.AllActions, ">"}, {"all-but-admin", wire.AllActions &^ wire.ActionAdmin, ">"},
		{"stat-all", wire.ActionStat, ">"}, {"exporter", wire.ActionPeek | wire.ActionStat, tableBox},
		{"person/operator", wire.ActionAdmin, ">"}, {"person/viewer", wire.ActionStat, ">"},
		{"issuer/web", wire.ActionStat, ">"}, {"viewer/siem", wire.ActionStat, ">"},
		{"viewer/verify", wire.ActionStat, ">"}, {"viewer/job", wire.ActionStat, ">"}, // Only the latter is a verifier.
	}
	leaf := Try(Try(pki.LoadAuthority(tree.CADir(c.Dir), pki.Operator)).In(t).IssueVerifier("job", 0)).In(t)
	c.Certs["viewer/job"] = Try(tls.X509KeyPair(leaf.CertPEM, leaf.KeyPEM)).In(t)
	issuer := c.NewIssuer(t, "web")
	c.Certs["issuer/web"] = *issuer.Certificate()
	for name, role := range map[string]wire.Role{"operator": wire.RoleOperator, "viewer": wire.RoleViewer} {
		add := &wire.AccountChange{
			Action: wire.AccountAdd, Name: name, Role: role, ID: [8]byte{1}, Invitation: [32]byte{1},
		}
		Retry[*wire.Done](t, control, add)
		c.Certs["person/"+name] = *SignIn(t, issuer, pki.SignIn{Name: name, Account: add.ID}, time.Hour)
	}
	for one := wire.ActionSend; one&wire.AllActions != 0; one <<= 1 {
		actors = append(actors, actor{"only-" + one.String(), one, tableBox})
	}
	for _, a := range actors {
		if a.actions != 0 && isService(a) {
			Retry[*wire.GrantAddReply](t, control, &wire.GrantAdd{Subject: a.name, Actions: a.actions, Resource: a.on})
		}
		ask := asker(c, t, a.name)
		for _, row := range rightsTable(tableBox, box) {
			if answer := ask(row.m); isDenial(answer) == row.may(a) {
				t.Errorf("%v from %s: want allowed = %v, came %+v", row.m.Type(), a.name, row.may(a), answer)
			}
		}
	}

	t.Run("PatternsMatchOnlyServices", func(t *testing.T) {
		for _, subject := range []string{"*", ">"} {
			id := c.Grant(t, subject, wire.AllActions, ">")
			for _, name := range []string{"person/operator", "person/viewer", "issuer/web", "viewer/siem"} {
				if answer := asker(c, t, name)(NewSender(box).Batch(Sealed(50))); !isDenial(answer) {
					t.Errorf("%s sends with a grant to %s: %+v", name, subject, answer)
				}
			}
			Retry[*wire.GrantRemoveReply](t, control, &wire.GrantRemove{ID: id})
		}
	})
	t.Run("NotThereIsNotYours", func(t *testing.T) {
		ask := asker(c, t, "stranger")
		missing := rightsTable("table.none", wire.MailboxRef{Slot: box.Slot, ID: Random16()})
		for i, row := range rightsTable(tableBox, box) {
			if a, b := ask(row.m), ask(missing[i].m); isDenial(a) && !reflect.DeepEqual(a, b) {
				t.Errorf("%v tells whether the mailbox is there: %+v, %+v", row.m.Type(), a, b)
			}
		}
	})
	t.Run("ServicesLeaveRoomForTheirOrganisation", func(t *testing.T) {
		ask := asker(c, t, "stranger")
		put := func(i int) *wire.StatementPut {
			return &wire.StatementPut{Statements: [][]byte{SignedTitle("stranger", fmt.Sprint("box", i))}}
		}
		for i := range wire.StatementItems / 2 {
			if answer := ask(put(i)); answer.Type() != wire.TypeDone {
				t.Fatalf("statement %d: %+v", i, answer)
			}
		}
		Refused(t, ask(put(-1)), wire.CodeFull)
		Retry[*wire.Done](t, control, put(-1))
	})
	t.Run("RefusalsAreLogged", func(t *testing.T) {
		if want := "right=send principal=stranger mailbox=" + tableBox; !strings.Contains(c.Logs.String(), want) {
			t.Errorf("the log lacks %q", want)
		}
	})
	t.Run("SubjectsThatMatchNobody", func(t *testing.T) {
		for _, subject := range []string{
			"Billing", "svc/billing", "operator/admin", "operator/*", "monitor/m", "bill*", ">.a", "a..b", "-a",
			strings.Repeat("a", 65),
		} {
			m := &wire.GrantAdd{Subject: subject, Actions: wire.ActionSend, Resource: ">"}
			if f := Refused(t, control.Call(m), wire.CodeBadRequest); !strings.Contains(f.Detail, subject) {
				t.Errorf("%s: %s", subject, f.Detail)
			}
		}
	})
	t.Run("NoGrantIsAdvisedWhereNoneHelps", func(t *testing.T) {
		for _, principal := range []string{"all", "operator/admin"} {
			ask := asker(c, t, principal)
			for _, row := range rightsTable(tableBox, box) {
				if f, ok := ask(row.m).(*wire.Failure); ok && isDenial(f) && f.Hint() == "" {
					t.Errorf("%v from %s has no hint of its own", row.m.Type(), principal)
				}
			}
		}
	})
}

// asker returns a function that gets the first answer to any request of a principal.
func asker(c *Cluster, t *testing.T, principal string) func(wire.Message) wire.Message {
	conn := c.Dial(t, "n1", principal)
	return func(m wire.Message) wire.Message {
		switch m.Type() {
		case wire.TypeSendMany:
			return answersOf(t, conn.Call(m))[0]
		case wire.TypeSubscribe:
			request := conn.Request(m)
			conn.Send(request, &wire.Unsubscribe{})
			return conn.Answer(request)
		case wire.TypePatternSubscribe:
			request := conn.Request(m)
			conn.Send(request, &wire.Unsubscribe{})
			for {
				if answer := conn.Answer(request); answer.Type() != wire.TypePatternMatches {
					return answer
				}
			}
		case wire.TypeCertificatePut, wire.TypeCertificateGet:
			return askOnRenewal(c, t, principal, m)
		}
		return conn.Call(m)
	}
}

// askOnRenewal returns the answer to a request on a renewal connection.
func askOnRenewal(c *Cluster, t *testing.T, principal string, m wire.Message) wire.Message {
	config := c.TLSConfig(c.Certificate(t, principal))
	config.NextProtos = []string{wire.RenewalALPN}
	raw, err := DialTLS(c.Nodes["n1"].Client.Address, config)
	if err != nil {
		t.Fatal(err)
	}
	defer raw.Close()
	answer, err := NewConn(t, raw).TryCall(m)
	if err != nil { // The node has refused the certificate.
		return &wire.Failure{Code: wire.CodePermissionDenied}
	}
	return answer
}

// isDenial reports whether an answer is that to a principal without the right. Listings show it nothing.
func isDenial(answer wire.Message) bool {
	switch m := answer.(type) {
	case *wire.Failure:
		return m.Code == wire.CodePermissionDenied || strings.Contains(m.Detail, "you have no permission on it")
	case *wire.FanoutReply:
		return m.Results[0].Code == wire.CodePermissionDenied || m.Results[0].Code == wire.CodeMailboxGone
	case *wire.MailboxCreateReply:
		return m.Items[0].Code == wire.CodePermissionDenied
	case *wire.LeaseReply:
		return m.Runs[0].Code == wire.CodePermissionDenied || m.Runs[0].Code == wire.CodeMailboxGone
	case *wire.MailboxEnsureReply:
		return m.Items[0].Code == wire.CodePermissionDenied
	case *wire.MailboxListReply:
		return len(m.Items) == 0
	case *wire.KeyLookupReply:
		return len(m.Items) == 0
	case *wire.GrantListReply:
		return len(m.Items) == 0
	}
	return false
}

// A node closes a renewal connection after a fixed time, so this test needs virtual time.
func TestOperatorsPutManyStatementsOnRenewal(t *testing.T) {
	Simulate(t, func(t *testing.T) {
		c := StartCluster(t, 1, 1, nil)
		c.Grant(t, "all", wire.AllActions, ">")
		control := c.Leader(t, "operator/admin", 0)
		m := new(wire.StatementPut)
		for i := range wire.StatementItems {
			m.Statements = append(m.Statements, SignedTitle("many", fmt.Sprint("box", i)))
		}
		if answer := askOnRenewal(c, t, "all", &wire.StatementPut{Statements: m.Statements[:1]}); !isDenial(answer) {
			t.Errorf("a service gets %+v", answer)
		}
		if answer := askOnRenewal(c, t, "operator/admin", m); answer.Type() != wire.TypeDone {
			t.Fatalf("an operator gets %+v", answer)
		}
		page := Retry[*wire.StatementListReply](t, control, &wire.StatementList{})
		rest := Retry[*wire.StatementListReply](t, control, &wire.StatementList{After: page.Next})
		for i, want := range m.Statements {
			is := func(b []byte) bool { return slices.Equal(b, want) }
			if slices.ContainsFunc(page.Statements, is) == slices.ContainsFunc(rest.Statements, is) {
				t.Fatalf("statement %d is not on exactly one page", i)
			}
		}
	})
}
