package identity

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/keystore"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/wire"
)

func succeeds(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newIdentity(t *testing.T, name string) *envelope.Identity {
	id, err := envelope.NewIdentity(name)
	succeeds(t, err)
	return id
}

func newSuccessor(t *testing.T, former *envelope.Identity) *envelope.Identity {
	id := newIdentity(t, former.Name())
	succeeds(t, id.Succeed(former, time.Now()))
	return id
}

func claimOf(id *envelope.Identity) *pinstore.Claim {
	return new(pinstore.NewClaim(id.Name(), id.PublicKey(), "", id.Lineage()))
}

// fakeHost is a client whose nodes say that any key in question owns a mailbox, without a lineage to prove it.
type fakeHost struct {
	Host
	signed     [32]byte // the key that the organisation has signed
	warnings   int
	reconnects int
}

func (f *fakeHost) Now() time.Time              { return time.Now() }
func (f *fakeHost) Principal() string           { return "ann" }
func (f *fakeHost) Warn(string, string, ...any) { f.warnings++ }
func (f *fakeHost) Reconnect(error)             { f.reconnects++ }
func (f *fakeHost) ExpireMailboxViews()         {}
func (f *fakeHost) CheckMailboxKeysSoon()       {}

func (f *fakeHost) ToSlot(_ context.Context, _ uint16, _, reply wire.Message) error {
	if page, ok := reply.(*wire.KeyLookupReply); ok {
		page.Items = []wire.KeyRecordItem{{Name: "box"}}
	}
	return nil
}

func (f *fakeHost) FindSigningTime(_ context.Context, key [32]byte) (time.Time, bool) {
	return time.Now(), key == f.signed
}

// newHolder returns a holder that follows identity.key in a new directory.
func newHolder(t *testing.T, id *envelope.Identity) (*Holder, *fakeHost) {
	h, host, keys := new(Holder), new(fakeHost), new(keystore.Store)
	keys.OpenNowhere()
	h.Init(host, Config{
		Identity: id, Former: new(FormerKeys), KeyStore: keys, Log: slog.New(slog.DiscardHandler), FollowsAnyKey: true,
	})
	h.Follow(nil, filepath.Join(t.TempDir(), credentials.Identity))
	succeeds(t, Write(h.path, id))
	return h, host
}

func replaceKeyFile(t *testing.T, h *Holder, id *envelope.Identity) {
	if id.Lineage() != nil {
		succeeds(t, WriteLineage(filepath.Dir(h.path), id))
	}
	succeeds(t, durable.Replace(h.path, id.Marshal()))
}

func TestReplacedFileBringsOnlyALaterKeyOfTheSameName(t *testing.T) {
	first := newIdentity(t, "ann")
	second := newSuccessor(t, first)
	h, host := newHolder(t, first)
	for i, step := range []struct {
		file, want           *envelope.Identity
		warnings, reconnects int
	}{
		{first, first, 0, 0}, {newIdentity(t, "bob"), first, 1, 0}, {second, second, 1, 1}, {first, second, 2, 1},
	} {
		replaceKeyFile(t, h, step.file)
		h.reloadFiles()
		if !h.Is("ann", step.want.PublicKey()) || host.warnings != step.warnings || host.reconnects != step.reconnects {
			t.Fatalf("step %d: the key is %s, and the host has %+v", i, h.Identity().Fingerprint(), host)
		}
	}
}

func TestNodesCannotCauseASwitch(t *testing.T) {
	first, prepared := newIdentity(t, "ann"), newIdentity(t, "ann")
	h, host := newHolder(t, first)
	h.prepared.Store(prepared)
	h.LookForSwitch(t.Context(), 0)
	h.FollowClaim(claimOf(prepared))
	h.FollowClaim(claimOf(newSuccessor(t, first)))
	if h.HasSwitched() {
		t.Fatal("the client has switched, although the prepared key has not been put into use")
	}
	host.signed = prepared.PublicKey()
	h.LookForSwitch(t.Context(), 0)
	if h.Identity() != prepared || !h.HasYielded(first.PublicKey()) || !h.IsFormerKey(first.PublicKey()) {
		t.Fatal("the client has not switched to the signed key")
	}
	if former, err := h.config.Former.Load(prepared, first.PublicKey()); former != first {
		t.Errorf("the former key is lost: %v", err)
	}
}

func TestKeyIsOutdatedUntilTheFileOrARestoreArrives(t *testing.T) {
	first := newIdentity(t, "ann")
	second := newSuccessor(t, first)
	h, _ := newHolder(t, first)
	var probed error = errs.New(errs.CodeKeyChanged, nil, "")
	probe := func(context.Context) error { return probed }
	wantOutdated := func(when string, want error) {
		t.Helper()
		if _, err := h.Outdated(); !errors.Is(err, want) {
			t.Fatalf("%s: got %v, want %v", when, err, want)
		}
	}

	succeeds(t, h.CatchUpWith(claimOf(newIdentity(t, "ann")), probe))
	wantOutdated("a namesake owns the mailbox", nil)
	h.CatchUpWith(claimOf(second), probe)
	h.probeOwnKey(t.Context())
	wantOutdated("a successor owns the mailbox", ErrOutdated)
	probed = nil
	h.probeOwnKey(t.Context())
	wantOutdated("a restore has given it back", nil)

	h.CatchUpWith(claimOf(second), probe)
	wantOutdated("the successor owns it again", ErrOutdated)
	replaceKeyFile(t, h, second)
	succeeds(t, h.CatchUpWith(claimOf(second), probe))
	wantOutdated("the file has arrived", nil)
}
