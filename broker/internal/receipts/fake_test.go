package receipts

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/broker/internal/machinetest"
	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/broker/internal/question"
	"github.com/sealmq/sealmq/broker/internal/question/questiontest"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/sys/throttle"
	"github.com/sealmq/sealmq/storage"
)

// fakeGroup is a mail group with a real state machine. If it is remote, its leader answers the questions of this node.
type fakeGroup struct {
	machinetest.Mail
	*questiontest.Asker
	answers      atomic.Bool // a question is under way
	losesAnswers atomic.Bool
	catchUp      func() error
}

// MustLead succeeds for a remote group only while a question is under way, because the fake then plays its leader.
func (g *fakeGroup) MustLead() error {
	if g.Remote && !g.answers.Load() {
		return errors.New("not the leader")
	}
	return nil
}

func (g *fakeGroup) AskPeer(ctx context.Context, within time.Duration, q peerrpc.Call) error {
	g.answers.Store(true)
	defer g.answers.Store(false)
	err := g.Asker.AskPeer(ctx, within, q)
	if g.losesAnswers.Load() {
		return questiontest.ErrDown
	}
	return err
}

func (g *fakeGroup) FetchMailbox(_ context.Context, id [16]byte, _ bool) (*storage.Mailbox, error) {
	g.Asked.Add(1)
	if g.Down.Load() {
		return nil, questiontest.ErrDown
	}
	mb, err := g.Lookup(id)
	if errors.Is(err, storage.ErrNotFound) {
		return nil, nil
	}
	return mb, err
}

func (g *fakeGroup) ProposeAll(commands ...Command) error {
	for _, c := range commands {
		c.Done(g.Commit(c.Append), nil)
	}
	return nil
}

// SealHeader keeps headers as they are.
func (g *fakeGroup) SealHeader(_, _ [16]byte, header []byte) ([]byte, error) { return header, nil }

func (g *fakeGroup) CatchUp(context.Context) error  { return g.catchUp() }
func (g *fakeGroup) ForgetKey([16]byte)             {}
func (g *fakeGroup) MayStore() error                { return nil }
func (g *fakeGroup) WakeReceivers(*machine.Outcome) {}

// createMailbox creates a mailbox of ada that has the hash of its name as its ID.
func (g *fakeGroup) createMailbox(name string) *storage.Mailbox {
	id := storage.Hash16(name)
	g.MustCommit(&machine.MailboxCreate{Principal: "ada", Items: []machine.MailboxCreateItem{{Name: name, ID: id}}})
	mb, _ := g.Lookup(id)
	return mb
}

// fakeCluster is a node that leads the group source, whose messages ask for receipts in the remote group target.
type fakeCluster struct {
	*Service
	control        machinetest.Control
	source, target *fakeGroup
	box            *storage.Mailbox // in source
	receiptBox     *storage.Mailbox // in target
}

func newFakeCluster(t *testing.T) *fakeCluster {
	stores, current := machinetest.OpenStores(t), func() error { return nil }
	newGroup := func(id uint16, remote bool) *fakeGroup {
		asker := &questiontest.Asker{Group: id, Remote: remote}
		return &fakeGroup{Mail: machinetest.OpenMail(t, stores, id), Asker: asker, catchUp: current}
	}
	n := &fakeCluster{
		control: machinetest.OpenControl(t, stores),
		source:  newGroup(1, false), target: newGroup(2, true),
	}
	n.Service = New(laggingControl{n.control, current}, []Group{n.source, n.target}, Options{
		TTLOf:    func(*storage.Mailbox) time.Duration { return defaultTTL },
		Metrics:  NewMetrics(prometheus.NewRegistry()),
		Repeated: throttle.New(slog.New(slog.DiscardHandler), time.Second),
	})
	n.source.Table = question.NewTable(n.Questions()...)
	n.target.Table = n.source.Table
	n.box, n.receiptBox = n.source.createMailbox("orders"), n.target.createMailbox("receipts")
	n.setOnTarget(machine.SettingOpens, machine.OpensReceipts)
	return n
}

// start runs the service until the test ends.
func (n *fakeCluster) start(t *testing.T) {
	tasks := background.NewGroup(t.Context())
	t.Cleanup(tasks.Stop)
	n.SetLeading(1, true)
	tasks.Go(n.Run)
}

// setOnTarget changes a setting of the receipt mailbox.
func (n *fakeCluster) setOnTarget(setting uint8, value uint64) {
	n.target.MustCommit(&machine.MailboxSet{
		Principal: "ada", Mailbox: n.receiptBox.ID, Settings: []storage.Setting{{Number: setting, Value: value}},
	})
}

// endMessages sends, leases and acknowledges messages that ask for receipts. A test can call it once.
func (n *fakeCluster) endMessages(count int) {
	session, lease, minutes := [16]byte{1}, [8]byte{1}, uint32(n.source.NowMillis()/60_000)
	send := &machine.Send{
		Principal: "ada", Mailbox: n.box.ID, Lowest: 1, Sessions: [][16]byte{session},
		NewSessions: []machine.SessionItem{{ID: session, NotAfterMinutes: minutes + 60, Header: []byte{1}}},
	}
	for i := range count {
		request := storage.ReceiptRequest{Target: TargetOf(2, n.receiptBox), Message: [16]byte{byte(i)}}
		send.Items = append(send.Items, machine.SendItem{
			Counter: uint64(1 + i), Epoch: 1, NotAfterMinutes: minutes + 60, Header: []byte{1}, Sealed: []byte{1},
			Rules: &storage.Rules{Receipt: request},
		})
	}
	n.source.MustCommit(send, &machine.Lease{
		Principal: "ada", Mailbox: n.box.ID, Lease: lease, MaxMessages: uint32(count), MaxBytes: 1 << 20, EpochHigh: 1,
	}, &machine.Ack{
		Principal: "ada", Mailbox: n.box.ID, Lease: lease, Ranges: []machine.SeqRange{{First: 1, Count: uint32(count)}},
	})
}

// wantReceipts checks how many receipts wait in the outbox, and how many were stored.
func (n *fakeCluster) wantReceipts(t *testing.T, when string, waiting, stored float64) {
	t.Helper()
	synctest.Wait()
	if n.CountWaiting() != waiting || valueOf(n.o.Metrics.stored) != stored {
		t.Errorf("%s, %v receipts wait and %v were stored, want %v and %v", when, n.CountWaiting(),
			valueOf(n.o.Metrics.stored), waiting, stored)
	}
}

func valueOf(c prometheus.Counter) float64 {
	var value dto.Metric
	c.Write(&value)
	return value.GetCounter().GetValue()
}
