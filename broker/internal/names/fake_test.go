package names

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"log/slog"
	"math"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker/internal/machinetest"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/throttle"
)

// fakeCluster is a node, its control group and its only mail group. The control group has a real state machine.
type fakeCluster struct {
	machinetest.Control
	t         *testing.T
	service   *Service
	authority *pki.Authority // of the certificates that clients show

	lost         atomic.Bool // the control group has no leader
	heldMillis   int64       // a jump of the clocks that nobody has confirmed
	hasSessions  bool        // every sender has a session in the mail group
	oldestImport uint32
}

func newFakeCluster(t *testing.T) *fakeCluster {
	n := &fakeCluster{
		Control: machinetest.OpenControl(t, machinetest.OpenStores(t)), t: t, oldestImport: math.MaxUint32,
	}
	var err error
	n.authority, err = pki.CreateAuthority(pki.Client, [16]byte{1})
	n.must(err)
	dir := t.TempDir()
	n.must(n.authority.Save(dir))
	trusted, err := pki.LivesIn(pki.CertFile(dir, pki.Client))
	n.must(err)
	log := slog.New(slog.DiscardHandler)
	n.service = New(n, n, []MailGroup{n}, Options{
		Self: "n1", Trusted: func() []pki.Life { return trusted }, Log: log, Repeated: throttle.New(log, time.Second),
	})
	return n
}

func (n *fakeCluster) must(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

func (n *fakeCluster) Incarnation() uint64    { return 1 }
func (n *fakeCluster) Leader() string         { return "n1" }
func (n *fakeCluster) ConfirmedMillis() int64 { return n.NowMillis() - n.heldMillis }

func (n *fakeCluster) MustLead() error {
	if n.lost.Load() {
		return errors.New("not the leader")
	}
	return nil
}

// keep commits a command, unless the group has no leader.
func (n *fakeCluster) keep(command machinetest.Command) (machine.Code, error) {
	if err := n.MustLead(); err != nil {
		return 0, err
	}
	return n.Commit(command.Append).Code, nil
}

func (n *fakeCluster) KeepCertificate(_ context.Context, c *machine.CertificateSeen) (machine.Code, error) {
	return n.keep(c)
}

func (n *fakeCluster) KeepStatements(_ context.Context, c *machine.StatementPut) (machine.Code, error) {
	return n.keep(c)
}

func (n *fakeCluster) Record(_ context.Context, c *machine.Audit) (machine.Code, error) {
	return n.keep(c)
}

func (n *fakeCluster) ProposeStatements(c *machine.StatementPut) error {
	_, err := n.keep(c)
	return err
}

func (n *fakeCluster) FindAbsentSenders(_ context.Context, senders [][16]byte) ([][16]byte, uint32, error) {
	if n.hasSessions {
		return nil, n.oldestImport, nil
	}
	return senders, n.oldestImport, nil
}

// connects has a service with a new certificate come, and returns that certificate.
func (n *fakeCluster) connects(t *testing.T, name string, lifetime time.Duration) *pki.Certificate {
	t.Helper()
	shown := n.shows(t, name, lifetime)
	n.service.Certificates.storeQueued(t.Context())
	return shown
}

// shows is connects without storing the certificate.
func (n *fakeCluster) shows(t *testing.T, name string, lifetime time.Duration) *pki.Certificate {
	t.Helper()
	leaf, err := n.authority.IssueService(name, lifetime)
	n.must(err)
	shown, err := pki.ParseCertificate(leaf.CertPEM)
	n.must(err)
	n.service.Certificates.EnqueueIfNew(shown)
	return shown
}

// organisationKey signs all statements.
var organisationKey = ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))

// sign returns a statement that the organisation issues now. It begins now, unless it has a beginning.
func (n *fakeCluster) sign(s org.Statement) *org.Statement {
	n.t.Helper()
	s.Issued = time.UnixMilli(n.NowMillis())
	s.Since, s.Until = cmp.Or(s.Since, s.Issued), s.Issued.Add(org.MaxLifetime)
	s.Signer = org.Signer{Key: [32]byte(organisationKey.Public().(ed25519.PublicKey))}
	n.must(s.Sign(organisationKey))
	return &s
}

// prepare returns the change with which an operator stores or withdraws a statement.
func (n *fakeCluster) prepare(s *org.Statement, withdraw bool) *Change {
	n.t.Helper()
	change, err := n.service.Statements.PrepareChange("operator/eve", []*org.Statement{s}, withdraw)
	n.must(err)
	return change
}

// commitChange commits the withdrawals and statements of a change.
func (n *fakeCluster) commitChange(c *Change) {
	n.t.Helper()
	for i := range c.Withdrawals {
		n.MustCommit(&c.Withdrawals[i])
	}
	if len(c.Command.Items) > 0 {
		n.MustCommit(&c.Command)
	}
}

// countShown returns how many current and past statements a lookup of a name and a mailbox returns.
func (n *fakeCluster) countShown(name, mailbox string) (current, past int) {
	n.t.Helper()
	reply, err := n.service.LookUp(name, mailbox, "")
	n.must(err)
	for _, b := range reply.Statements {
		if org.IsPast(b) {
			past++
		} else {
			current++
		}
	}
	return current, past
}
