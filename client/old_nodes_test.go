package client

import (
	"bytes"
	"context"
	"math/bits"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/wire"
)

func TestNodeWithoutACapabilityIsRetriedUntilTheDeadline(t *testing.T) {
	for rest := uint64(wire.NodeCapabilities); rest != 0; rest &= rest - 1 {
		synctest.Test(t, func(t *testing.T) {
			f, missing := newFake(t, 3), wire.Capabilities(1)<<bits.TrailingZeros64(rest)
			f.change(func() { f.caps &^= missing })
			ctx, stop := context.WithTimeout(t.Context(), 10*time.Second)
			defer stop()
			_, err := Connect(ctx, f.options(t, "alice"))
			if !errs.Is(err, CodeUnavailable) || ctx.Err() == nil ||
				!strings.Contains(err.Error(), "needs an upgrade") {
				t.Errorf("without the capability %#x: %v", missing, err)
			}
		})
	}
}

func TestNodeThatGainsItsCapabilitiesIsUsed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 3)
		f.change(func() { f.caps = wire.CapLife })
		time.AfterFunc(5*time.Second, func() { f.change(func() { f.caps = wire.NodeCapabilities }) })
		alice, bob := pair(t, f)
		exchange(t, alice, bob)
	})
}

func TestAnyNodeVersionShowsTheStatusOfOldNodes(t *testing.T) {
	f := newFake(t, 3)
	f.change(func() { f.caps = 0 })
	o := f.options(t, "alice")
	o.AnyNodeVersion = true
	if s, err := admin.New(connect(t, o)).Status(t.Context()); err != nil || s.Health != admin.HealthOK {
		t.Errorf("%+v, %v", s, err)
	}
}

// A cluster at level 4 has all capabilities. It would ignore the SQS rules, and delete nothing for a late handle.
func TestMailboxWithoutTheSQSRulesIsRefused(t *testing.T) {
	f := newFake(t, 1)
	alice, bob := pair(t, f)
	f.change(func() { f.belowLevel5 = true })
	bob = f.restarted(t, bob)
	_, described := bob.DescribeMailbox(t.Context(), "box")
	_, received := bob.Receive(t.Context(), "box", SQSRules())
	_, sent := alice.Send(t.Context(), "box", nil)
	for name, err := range map[string]error{"describe": described, "receive": received, "send": sent} {
		if !errs.Is(err, CodeUnsupported) || !strings.Contains(err.Error(), "sealmq doctor") {
			t.Errorf("%s: %v", name, err)
		}
	}
	if n := len(taken[*wire.Pull](f)) + len(taken[*wire.Send](f)); n > 0 {
		t.Errorf("the node got %d requests for messages", n)
	}
}

// A cluster at level 4 would make room for imported messages by deleting retained ones, and drop the marks of gaps.
func TestImportStoresNothingWithoutTheSQSRules(t *testing.T) {
	f, stored := newFake(t, 1), loadExport(t)
	f.change(func() { f.belowLevel5 = true })
	f.onRequest(func(r *fakeRequest) fault {
		m, ok := r.message.(*wire.Import)
		switch {
		case !ok:
			return fault{}
		case len(m.Items) > 0:
			t.Error("the node got messages")
		case len(taken[*wire.MailboxCreate](f)) == 0:
			return fault{failure: refuseWith(wire.CodeMailboxGone)}
		}
		return fault{forged: &wire.ImportReply{}}
	})
	owner := connect(t, f.optionsFor(stored.as.Identity.Name(), stored.as.Identity, stored.as.KeyStore))
	_, err := owner.Import(t.Context(), bytes.NewReader(stored.file), TransferOptions{})
	if !errs.Is(err, CodeUnsupported) || !strings.Contains(err.Error(), "feature level is too low") {
		t.Error(err)
	}
}

// Keys that stayed on one host without the owner's choice would be lost with that host.
func TestFirstKeysWaitUntilTheClusterKeepsThem(t *testing.T) {
	f := newFake(t, 1)
	bob := f.client(t, "bob")
	mustCreate(t, bob, "box", NoKeys())
	f.onRequest(nth(wire.TypeMailboxSet, 1, fault{failure: refuseWith(wire.CodeUnsupported)}))
	if _, err := bob.Receive(t.Context(), "box"); !errs.Is(err, CodeUnsupported) {
		t.Error(err)
	}
	if n := len(taken[*wire.KeyRecordPublish](f)); n > 0 {
		t.Errorf("%d key records were published", n)
	}
}

func TestRefusedClientShowsTheReasonAtOnce(t *testing.T) {
	const reason = "this node does not serve such clients: upgrade this client"
	for _, code := range []wire.Code{wire.CodeUnsupportedVersion, wire.CodeUnsupported} {
		synctest.Test(t, func(t *testing.T) {
			f, began := newFake(t, 3), time.Now()
			f.change(func() { f.refusal = &wire.Failure{Code: code, Detail: reason} })
			_, err := Connect(t.Context(), f.options(t, "alice"))
			e := asErrorOrNil(err)
			if e == nil || e.Code != Code(code.String()) || e.Detail != reason || e.Retryable ||
				time.Since(began) > time.Second {
				t.Errorf("after %v: %v", time.Since(began), err)
			}
		})
	}
}
