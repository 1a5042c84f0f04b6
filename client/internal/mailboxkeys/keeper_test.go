package mailboxkeys

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/keystore"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

const day = 24 * time.Hour

func clocksAt(now time.Time) Clocks { return Clocks{now, now, now} }

func surely[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func succeeds(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// world is the client and the nodes of one mailbox with keys=cluster. The embedded interfaces are nil.
type world struct {
	Host
	Nodes
	Mailbox
	id      *envelope.Identity
	now     time.Time
	record  *envelope.KeyRecord
	keyring wire.KeyringReply
	counts  wire.MailboxInfo
	before  func(wire.Message) error // sees each request first

	warnings []string
}

func newWorld() *world {
	return &world{id: surely(envelope.NewIdentity("ann")), now: time.Now(), counts: wire.MailboxInfo{ID: [16]byte{1}}}
}

func (w *world) Identity() *envelope.Identity { return w.id }
func (w *world) Principal() string            { return "ann" }
func (w *world) Cluster() string              { return "" }
func (w *world) Now() time.Time               { return w.now }
func (w *world) Incarnation() uint64          { return 0 }
func (w *world) NoteCachedKeys()              {}
func (w *world) PinSelf()                     {}

func (w *world) FetchView(context.Context) (*View, error) {
	v := &View{
		Ref: wire.MailboxRef{ID: w.counts.ID}, Record: w.record, Owner: "ann", TTL: envelope.UsualLife, At: w.now,
		Clocks: clocksAt(w.now), Keys: wire.KeysCluster,
	}
	if w.record != nil {
		v.Version = w.record.Version
	}
	return v, nil
}

func (w *world) ToSlot(_ context.Context, _ uint16, m, reply wire.Message) error {
	if w.before != nil {
		if err := w.before(m); err != nil {
			return err
		}
	}
	conflict := errs.New(errs.CodePreconditionFailed, nil, "")
	switch m := m.(type) {
	case *wire.KeyringGet:
		*reply.(*wire.KeyringReply) = w.keyring
	case *wire.KeyringPut:
		if m.Version != w.keyring.Version+1 {
			return conflict
		}
		w.keyring = wire.KeyringReply{Version: m.Version, Keyring: m.Keyring}
	case *wire.KeyRecordPublish:
		if w.record != nil && m.PreviousHash != w.record.Hash() {
			return conflict
		}
		w.record = surely(envelope.ParseKeyRecord(m.Record))
		return w.record.Verify(w.now, m.Name)
	case *wire.MailboxShow:
		*reply.(*wire.MailboxInfo) = w.counts
	default:
		return errors.ErrUnsupported
	}
	return nil
}

// visitAfter lets time pass, and checks the keys on a host that starts empty.
func (w *world) visitAfter(t *testing.T, pause time.Duration) {
	t.Helper()
	w.now = w.now.Add(pause)
	_, err := w.newKeeper().checkKeys(t.Context())
	succeeds(t, err)
}

// newKeeper returns a keeper whose key store is empty and read-only.
func (w *world) newKeeper() *Keeper {
	keys := new(keystore.Store)
	keys.OpenNowhere()
	return NewKeeper(NewOwner(w, w, keys, slog.New(slog.DiscardHandler)), "box", w, new(ChoiceMemory))
}

func (w *world) openRing() *keystore.Ring {
	return surely(keystore.ParseRing(surely(w.id.OpenKeyring(w.counts.ID, w.keyring.Keyring))))
}

// At any request of a rotation, the host may lose its connection or another host may rotate first.
func TestPublishedKeysAreAlwaysStored(t *testing.T) {
	for _, overtaken := range []bool{false, true} {
		for step, reached := 1, true; reached; step++ {
			w, requests := newWorld(), 0
			w.visitAfter(t, 0)
			w.before = func(wire.Message) error {
				requests++
				switch {
				case overtaken && requests == step:
					w.visitAfter(t, 0)
				case !overtaken && requests > step:
					return errs.Unreachable(nil, "")
				}
				return nil
			}
			w.visitAfter(t, 8*day)
			if isForeign(w.record, w.openRing(), w.now) {
				t.Fatalf("request %d, overtaken %v: a published key is not stored", step, overtaken)
			}
			w.before, reached = nil, requests > step
			w.visitAfter(t, time.Hour)
			if keys := w.openRing().Keys; w.record.Version != 2 || len(keys) != 3 {
				t.Errorf("request %d, overtaken %v: version %d, %d keys", step, overtaken, w.record.Version, len(keys))
			}
		}
	}
}

func TestKeyIsDestroyedOnlyOnACompleteCount(t *testing.T) {
	for name, tt := range map[string]struct {
		waiting []wire.EpochCount
		kept    bool
	}{
		"a message needs the key":     {[]wire.EpochCount{{Epoch: 1, Messages: 1}}, true},
		"a message is not counted":    {nil, true},
		"a message needs another key": {[]wire.EpochCount{{Epoch: 2, Messages: 1}}, false},
	} {
		w := newWorld()
		w.counts.Ready, w.counts.Waiting = 1, tt.waiting
		for _, pause := range []time.Duration{0, 8 * day, 2 * day} {
			w.visitAfter(t, pause)
		}
		if kept := w.openRing().Has(1); kept != tt.kept {
			t.Errorf("%s: kept is %v", name, kept)
		}
	}
}

func (w *world) Warn(_, format string, _ ...any) { w.warnings = append(w.warnings, format) }

func TestReadOnlyKeyringWarnsOnlyOfAChange(t *testing.T) {
	for _, changed := range []bool{false, true} {
		w := newWorld()
		w.visitAfter(t, 0)
		known := surely(w.FetchView(t.Context()))
		known.Keys = wire.KeysLocal
		succeeds(t, w.newKeeper().noteSettings(t.Context(), known, []setting{ttlSetting(30 * day)}, changed))
		if (len(w.warnings) > 0) != changed {
			t.Errorf("changed is %v, and the warnings are %q", changed, w.warnings)
		}
	}
}

func TestFailedLoadIsRepeatedWithinSeconds(t *testing.T) {
	w := newWorld()
	k := w.newKeeper()
	surely(k.checkKeys(t.Context()))
	w.before = func(wire.Message) error { return errs.Unreachable(nil, "") }
	if known := surely(k.checkKeys(t.Context())); known.Extends {
		t.Fatal("the mailbox must have keys-last=30d")
	}
	if pause := k.checkAt.Sub(w.now); pause > RetryAfter {
		t.Errorf("the next attempt is in %v", pause)
	}
}
