package clustertest

import (
	"math"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/broker/server"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/pki"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/wire"
)

// auditTable is a cluster in which one operator or person makes requests. The operator owns the mailbox, because
// owners are exempt from some events.
type auditTable struct {
	*Cluster
	t      *testing.T
	who    string
	box    wire.MailboxRef
	ask    func(wire.Message) wire.Message
	reader *Conn
	seen   map[wire.Type][]string // the acts that requests of each type have caused
}

// TestEveryChangeIsAudited holds the table of requests to what it declares.
func TestEveryChangeIsAudited(t *testing.T) {
	for _, who := range []string{"operator/ann", "person/ann"} {
		SimulateSubtest(t, who, func(t *testing.T) {
			a := startAuditTable(t, who)
			a.expect(audit.MailboxCreate, &wire.MailboxCreate{Items: []wire.MailboxNew{{Name: tableBox, ID: a.box.ID}}})
			denied := a.checkUnaudited()
			a.changeMailbox()
			a.changeAccess()
			a.changeAccount()
			a.changeBackups()
			a.changeCluster()
			// This needs a restored cluster. The script report_controls.txtar checks it.
			a.seen[wire.TypeBackupOpen] = []string{audit.BackupOpen}
			for _, typ := range wire.Types() {
				for _, act := range server.AuditingOf(typ).Acts {
					if !slices.Contains(audit.Kinds, act) {
						t.Errorf("audit.Kinds lacks %s", act)
					}
					if !denied[typ] && !slices.Contains(a.seen[typ], act) {
						t.Errorf("%v declares the event %s: add a request that causes it to this test", typ, act)
					}
				}
			}
		})
	}
}

func startAuditTable(t *testing.T, who string) *auditTable {
	c := StartCluster(t, 1, 1, func(o *broker.Options) { o.Program = new(slowProgram) })
	a := &auditTable{
		Cluster: c, t: t, who: who, box: wire.MailboxRef{Slot: wire.SlotOf(tableBox), ID: Random16()},
		reader: c.Leader(t, "operator/admin", 0), seen: map[wire.Type][]string{},
	}
	add := &wire.AccountChange{
		Action: wire.AccountAdd, Name: "ann", Role: wire.RoleOperator, ID: [8]byte{1}, Invitation: [32]byte{1},
	}
	Retry[*wire.Done](t, a.reader, add)
	issuer := c.NewIssuer(t, "web")
	c.Certs["issuer/web"] = *issuer.Certificate()
	c.Certs["person/ann"] = *SignIn(t, issuer, pki.SignIn{Name: "ann", Account: add.ID}, time.Hour)
	a.ask = asker(c, t, who)
	return a
}

// expect sends a request, and checks that it has caused an event in the sender's name.
func (a *auditTable) expect(act string, m wire.Message) wire.Message {
	a.t.Helper()
	return a.expectFrom(a.ask, a.who, act, m)
}

func (a *auditTable) expectFrom(ask func(wire.Message) wire.Message, by, act string, m wire.Message) wire.Message {
	a.t.Helper()
	before := Retry[*wire.AuditListReply](a.t, a.reader, &wire.AuditList{After: math.MaxUint64, Limit: 1}).Last
	answer := ask(m)
	log := Retry[*wire.AuditListReply](a.t, a.reader, &wire.AuditList{After: before, Limit: 100})
	if !slices.ContainsFunc(log.Events, func(b []byte) bool {
		e := Try(audit.Parse(b)).In(a.t)
		return e.Kind == act && e.Principal == by
	}) {
		a.t.Errorf("%v has left no event %s by %s, and its answer is %+v", m.Type(), act, by, answer)
	}
	if !slices.Contains(server.AuditingOf(m.Type()).Acts, act) {
		a.t.Errorf("%v does not declare the event %s", m.Type(), act)
	}
	a.seen[m.Type()] = append(a.seen[m.Type()], act)
	return answer
}

// checkUnaudited checks that a request without events is denied or writes nothing. It returns the denied types.
func (a *auditTable) checkUnaudited() map[wire.Type]bool {
	denied := map[wire.Type]bool{}
	for _, row := range rightsTable(tableBox, a.box) {
		typ := row.m.Type()
		switch declared := server.AuditingOf(typ); {
		case declared.ServicesOnly, typ == wire.TypeCertificatePut && a.who == "person/ann":
			if denied[typ] = isDenial(a.ask(row.m)); !denied[typ] {
				a.t.Errorf("%v is declared to be for services, but %s may send it", typ, a.who)
			}
		case len(declared.Acts) > 0:
		case !slices.ContainsFunc(slices.Repeat([]wire.Message{row.m}, 5), a.writesNothing): // Nodes write too.
			a.t.Errorf("%v is declared to only read, but writes to a log", typ)
		}
	}
	return denied
}

func (a *auditTable) writesNothing(m wire.Message) bool {
	groups := func() []uint64 {
		all := Retry[*wire.ClusterStatusReply](a.t, a.reader, &wire.ClusterStatus{}).Groups
		return []uint64{all[0].Commit, all[1].Commit}
	}
	before := groups()
	a.ask(m)
	return slices.Equal(before, groups())
}

func (a *auditTable) changeMailbox() {
	box, lease := a.box, []wire.SettingValue{{Setting: wire.SettingLease}}
	a.expect(audit.MailboxSet, &wire.MailboxSet{Name: tableBox, ID: box.ID, Settings: lease})
	a.expect(audit.DeadRequeue, &wire.DeadMove{Mailbox: box, Seqs: Ranges(1)})
	a.expect(audit.DeadDiscard, &wire.DeadMove{Mailbox: box, Seqs: Ranges(1), Remove: true})
	a.expect(audit.MailboxProlong, &wire.MailboxProlong{Mailbox: box})
	a.expect(audit.MailboxRetry, &wire.MailboxRetry{Mailbox: box})
	a.expect(audit.MailboxPurge, &wire.MailboxPurge{Mailbox: box, States: 1 << wire.StateDead, Before: 1})
	a.expect(audit.UploadDiscard, &wire.UploadDiscard{Mailbox: box, Seqs: Ranges(1)})
	a.expect(audit.ScheduledCancel, &wire.ScheduledCancel{Mailbox: box, Seqs: Ranges(1)})
	a.expect(audit.MailboxDelete, &wire.MailboxDelete{Name: tableBox, ID: box.ID})
	again := wire.MailboxNew{Name: tableBox, ID: Random16()}
	a.expect(audit.MailboxCreate, &wire.MailboxCreate{Items: []wire.MailboxNew{again}})
	a.expect(audit.MailboxErase, &wire.MailboxErase{Name: tableBox, ID: again.ID})
}

func (a *auditTable) changeAccess() {
	added := a.expect(audit.GrantAdd, &wire.GrantAdd{Subject: "eve", Actions: wire.ActionSend, Resource: "x"})
	a.expect(audit.GrantRemove, &wire.GrantRemove{ID: Expect[*wire.GrantAddReply](a.t, added).ID})
	own := Retry[*wire.ConnectionListReply](a.t, a.Leader(a.t, "eve", 0), &wire.ConnectionList{})
	a.expect(audit.ConnectionClose, &wire.ConnectionClose{ID: own.Items[0].ID})
	a.expect(audit.Block, &wire.BlockAdd{Subject: "eve"})
	a.expect(audit.KeyRevoke, &wire.KeyRevoke{Subject: "eve", TLSKeys: [][32]byte{{1}}})
	a.expect(audit.Unblock, &wire.BlockRemove{Subject: "eve"})
	a.expect(audit.AddressAdd, &wire.AddressChange{Subject: "eve", Ranges: []string{"10.0.0.0/8"}})
	a.expect(audit.AddressRemove, &wire.AddressChange{Subject: "eve", Remove: true})
	a.expect(audit.QuotaSet, &wire.QuotaSet{Owner: "eve", Bytes: 1})
	a.expect(audit.QuotaRemove, &wire.QuotaSet{Owner: "eve"})
	title := [][]byte{SignedTitle("eve", "x")}
	a.expect(audit.StatementPut, &wire.StatementPut{Statements: title})
	a.expect(audit.TitleWithdraw, &wire.StatementPut{Statements: title, Withdraw: true})
	if a.who != "person/ann" {
		put := &wire.CertificatePut{Certificate: a.Certificate(a.t, "eve").Certificate[0]}
		a.expect(audit.Renew, put)
		put.SetRetire()
		a.expect(audit.Retire, put)
	}
	a.expect(audit.MetadataErase, &wire.MetadataErase{Principal: "eve"})
}

func (a *auditTable) changeAccount() {
	a.expect(audit.AccountAdd, &wire.AccountChange{
		Action: wire.AccountAdd, Name: "bob", Role: wire.RoleViewer, ID: [8]byte{2}, Invitation: [32]byte{2},
	})
	issuer := asker(a.Cluster, a.t, "issuer/web")
	a.expectFrom(issuer, "issuer/web", audit.IssuerSet, &wire.IssuerNote{URL: "https://mq.example.com"})
	store := func(act string, event wire.AccountEvent) {
		bob := Retry[*wire.AccountListReply](a.t, a.reader, &wire.AccountList{Only: "bob", Limit: 1}).Items[0]
		a.expectFrom(issuer, "person/bob", act, &wire.AccountStore{
			Name: "bob", ID: bob.ID, Version: bob.Version, Event: event, Sealed: []byte(act),
			Method: wire.MethodPasskey, Methods: wire.MethodPasskey,
		})
	}
	store(audit.Enrol, wire.EventEnrol)
	store(audit.SignIn, wire.EventSignIn)
	store(audit.CredentialAdd, wire.EventCredentialAdd)
	store(audit.CredentialReplace, wire.EventCredentialReplace)
	store(audit.CredentialRemove, wire.EventCredentialRemove)
	store(audit.SignInsClear, wire.EventNone)
	a.expect(audit.AccountSet, &wire.AccountChange{Action: wire.AccountSet, Name: "bob", Role: wire.RoleOperator})
	a.expect(audit.AccountReset, &wire.AccountChange{
		Action: wire.AccountReset, Name: "bob", ID: [8]byte{3}, Invitation: [32]byte{3},
	})
	a.expect(audit.AccountRemove, &wire.AccountChange{Action: wire.AccountRemove, Name: "bob"})
}

// changeBackups needs no working destination, because these events are written before their actions.
func (a *auditTable) changeBackups() {
	a.expect(audit.BackupInit, &wire.BackupInit{Destination: filepath.Join(a.Dir, "off")})
	a.expect(audit.BackupSchedule, &wire.BackupSchedule{})
	a.expect(audit.BackupCreate, &wire.BackupCreate{})
	a.expect(audit.BackupCancel, &wire.BackupCancel{})
	a.expect(audit.BackupVerify, &wire.BackupVerified{Number: 1})
	damage := new(wire.BackupCreate)
	damage.SetDamage(wire.BackupDamage{Backup: 1, Objects: 1})
	a.expect(audit.BackupDamage, damage)
	kit := new(wire.BackupVerified)
	kit.SetKit(wire.BackupKit{MadeMillis: 1})
	a.expect(audit.BackupKit, kit)
	task := new(wire.BackupVerified)
	task.SetDone([]string{"zone"})
	a.expect(audit.BackupTask, task)
	a.expect(audit.BackupDrill, &wire.AuditNote{Drill: 1})
	failed := new(wire.AuditNote)
	failed.SetFailed()
	a.expect(audit.BackupDrillFailed, failed)
	a.expect(audit.Report, &wire.AuditNote{Report: [32]byte{1}})
}

func (a *auditTable) changeCluster() {
	a.expect(audit.ClockConfirm, &wire.ClockConfirm{TimeMillis: time.Now().UnixMilli()})
	a.expect(audit.UpgradeFinish, &wire.UpgradeFinish{Level: 1})
	a.expect(audit.KeyRotate, &wire.KeyRotate{})
	Retry[*wire.Done](a.t, a.reader, &wire.ClusterSet{MoveRate: 1 << 24}) // This waits for the first layout.
	a.expect(audit.ClusterSet, &wire.ClusterSet{MoveRate: 1 << 25})
	looked := Retry[*wire.NodeRestartReply](a.t, a.reader, &wire.NodeRestart{Step: wire.RestartLook})
	a.expect(audit.NodeRestart, &wire.NodeRestart{Step: wire.RestartNow, Start: looked.Start})
	// The new node never starts, so the removal waits.
	a.expect(audit.NodeAdd, &wire.NodeChange{
		Action: wire.NodeAdd, Node: "n2", Address: "127.0.0.1:20", Peer: "127.0.0.1:21",
	})
	a.expect(audit.NodeRemove, &wire.NodeChange{Action: wire.NodeRemove, Node: "n1"})
	a.expect(audit.NodeCancel, &wire.NodeChange{Action: wire.NodeCancel, Node: "n1"})
}
