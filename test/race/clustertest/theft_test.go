package clustertest

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/service"
	"github.com/sealmq/sealmq/manage/tree"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/test/harness"
	"github.com/sealmq/sealmq/wire"
)

// theftSite has enforced names, and two services with credentials files that send to each other.
type theftSite struct {
	*Site
	billing, shop *client.Client
}

func newTheftSite(t *testing.T) *theftSite {
	s, ctx := &theftSite{Site: NewSite(t, 1, 2)}, t.Context()
	o := service.Operator{Client: s.Admin, CA: tree.CADir(s.Dir), Say: t.Logf}
	o.Context = Try(client.LoadContext(s.path("admin.toml"))).In(t)
	add := func(name, partner string) *client.Client {
		out := service.Output{Path: s.path(name)}
		Check(t, o.Add(ctx, service.Spec{Name: name, Owns: []string{name}, Sends: []string{partner}, Out: out}))
		c := s.start(name)
		Try(c.CreateMailbox(ctx, name)).In(t)
		return c
	}
	s.billing, s.shop = add("billing", "shop"), add("shop", "billing")
	time.Sleep(2 * time.Second) // A pin has its time in seconds, and must be newer than the signed name.
	return s
}

func (s *theftSite) path(file string) string { return filepath.Join(s.IDs, file) }

func (s *theftSite) start(file string) *client.Client {
	return harness.Connect(s.T, client.FromCredentials(Try(files.ReadFile(s.path(file))).In(s.T)))
}

func (s *theftSite) send(from *client.Client, mailbox, body string) {
	s.T.Helper()
	Try(from.Send(s.T.Context(), mailbox, []byte(body))).In(s.T)
}

func (s *theftSite) receive(c *client.Client, bodies ...string) {
	s.T.Helper()
	ctx, cancel := context.WithTimeout(s.T.Context(), time.Minute)
	defer cancel()
	var got []string
	for len(got) < len(bodies) {
		for _, m := range Try(c.Receive(ctx, c.Principal())).In(s.T) {
			got = append(got, string(m.Body))
			Check(s.T, m.Ack(ctx))
		}
	}
	if !slices.Equal(got, bodies) {
		s.T.Errorf("got %q, want %q", got, bodies)
	}
}

func (s *theftSite) replaceStolen() *client.Client {
	f := Try(service.Open(s.path("billing"))).In(s.T)
	defer f.Close()
	connect := func(o client.Options) (*client.Client, error) { return client.Connect(s.T.Context(), o) }
	Check(s.T, service.Update{File: f}.ReplaceStolen(s.T.Context(), tree.CADir(s.Dir), s.Admin, connect))
	return s.start("billing")
}

func TestReplacingAStolenFileKeepsItsMail(t *testing.T) {
	Simulate(t, func(t *testing.T) {
		s := newTheftSite(t)
		s.send(s.shop, "billing", "waiting")
		s.send(s.billing, "shop", "earlier")
		s.replaceStolen()
		owner := s.replaceStolen()
		s.send(s.shop, "billing", "later")
		s.send(owner, "shop", "later")
		s.receive(owner, "waiting", "later")
		s.receive(s.shop, "earlier", "later")
	})
}

func TestRunningPartnerLeavesTheThiefsKey(t *testing.T) {
	Simulate(t, func(t *testing.T) {
		s, ctx := newTheftSite(t), t.Context()
		s.send(s.billing, "shop", "earlier")
		Check(t, files.WriteFile(s.path("copy"), Try(files.ReadFile(s.path("billing"))).In(t), 0o600))
		f := Try(service.Open(s.path("copy"))).In(t)
		defer f.Close()
		Try(f.Rekey(ctx, client.FromCredentials(f.Parts.Marshal()))).In(t)
		s.send(s.shop, "billing", "to the thief")

		owner := s.replaceStolen()
		s.send(s.shop, "billing", "later")
		if n := Try(owner.DiscardUnreadable(ctx, "billing")).In(t); n != 1 {
			t.Errorf("%d messages were unreadable, want 1", n)
		}
		s.receive(owner, "later")
		s.send(owner, "shop", "later")
		s.receive(s.shop, "earlier", "later")
	})
}

// The organisation first signs the stolen key under the block, so the date of that signature does not tell its age.
func TestUnsignedKeyIsRevokedUnderABlock(t *testing.T) {
	Simulate(t, func(t *testing.T) {
		s, ctx := newTheftSite(t), t.Context()
		caDir := tree.CADir(s.Dir)
		f := Try(service.Open(s.path("billing"))).In(t)
		defer f.Close()
		rekey := func() [32]byte {
			Try(f.Rekey(ctx, client.FromCredentials(f.Parts.Marshal()))).In(t)
			return Try(s.Admin.ShowMailbox(ctx, "billing")).In(t).OwnerKey
		}
		stolen := [][32]byte{Try(s.Admin.ShowMailbox(ctx, "billing")).In(t).OwnerKey, rekey(), rekey()}
		block, _, err := admin.New(s.Admin).Block(ctx, "billing")
		Check(t, err)
		time.Sleep(time.Until(block) + time.Second)
		Check(t, service.Update{File: f}.FromCA(ctx, caDir, s.Admin, true))
		findRevoked := func() [][32]byte {
			Check(t, service.Update{File: f}.FromCA(ctx, caDir, s.Admin, false))
			signer := Try(ca.OpenOrganisation(caDir)).In(t)
			return Try(ca.OpenRegister(caDir).FindReplacedUnder(block, "billing", signer)).In(t).IdentityKeys
		}
		if slices.Contains(findRevoked(), stolen[2]) {
			t.Error("the present key is revoked")
		}
		for range 2 { // The second rekey replaces a key that is newer than the block.
			rekey()
			revoked := findRevoked()
			isSpared := func(key [32]byte) bool { return !slices.Contains(revoked, key) }
			if len(revoked) != len(stolen) || slices.ContainsFunc(stolen, isSpared) {
				t.Errorf("revoked %x, want %x", revoked, stolen)
			}
		}
		s.send(s.shop, "billing", "later")
	})
}

func TestRevokedKeyStopsARunningSender(t *testing.T) {
	Simulate(t, func(t *testing.T) {
		s, ctx := newTheftSite(t), t.Context()
		s.send(s.shop, "billing", "first")
		keys := [][32]byte{Try(s.Admin.ShowMailbox(ctx, "billing")).In(t).OwnerKey}
		Check(t, admin.New(s.Admin).RevokeKeys(ctx, wire.KeyRevoke{Subject: "shop", IdentityKeys: keys}))
		s.send(s.shop, "billing", "a revocation concerns only its subject")
		Check(t, admin.New(s.Admin).RevokeKeys(ctx, wire.KeyRevoke{Subject: "billing", IdentityKeys: keys}))
		if _, err := s.shop.Send(ctx, "billing", nil); !errors.Is(err, client.CodeNoKey) {
			t.Errorf("got %v, want no_key", err)
		}
	})
}
