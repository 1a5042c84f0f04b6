package server

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// certifying is a server whose clients have real certificates, and whose time is that of this machine.
type certifying struct {
	*fakeNode
	s         *Server
	authority *pki.Authority
}

func newCertifying(t *testing.T) *certifying {
	n := &certifying{fakeNode: newFakeNode(t)}
	n.millis.Store(time.Now().UnixMilli())
	var err error
	if n.authority, err = pki.CreateAuthority(pki.Client, [16]byte{1}); err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := n.authority.Save(dir); err != nil {
		t.Fatal(err)
	}
	trusted, err := pki.LivesIn(pki.CertFile(dir, pki.Client))
	if err != nil {
		t.Fatal(err)
	}
	n.trusted = trusted
	n.s = n.server()
	return n
}

// connects has the cluster store a new certificate of a service, and returns that certificate.
func (n *certifying) connects(t *testing.T, name string) *pki.Certificate {
	t.Helper()
	leaf, err := n.authority.IssueService(name, 0)
	if err != nil {
		t.Fatal(err)
	}
	shown, err := pki.ParseCertificate(leaf.CertPEM)
	if err != nil {
		t.Fatal(err)
	}
	n.control.apply(t, &machine.CertificateSeen{
		Key: storage.Hash16(string(shown.PublicKey())), UntilMillis: shown.Until.UnixMilli(), Certificate: shown.DER(),
	})
	return shown
}

// A certificate from a machine whose clock is ahead is accepted before the time at which it says it was issued.
func TestBlockReachesACertificateFromTheFuture(t *testing.T) {
	n := newCertifying(t)
	issued := n.connects(t, "shop").Issued.UnixMilli()
	n.control.fakeGroup.rules = lagging{n.control.rules}
	n.millis.Add(-time.Hour.Milliseconds())
	if before := n.s.blockCutoffMillis("shop"); before <= issued {
		t.Errorf("a block refuses certificates from before %d, and one was issued at %d", before, issued)
	}
	if before := n.s.blockCutoffMillis("billing"); before > n.NowMillis()+1000 {
		t.Errorf("the block of another principal reaches %d ms ahead", before-n.NowMillis())
	}
}

// lagging is a machine whose time does not hold back a clock that is set back.
type lagging struct{ *machine.Control }

func (lagging) TimeMillis() int64 { return 0 }

func TestPrincipalsInPages(t *testing.T) {
	n := newCertifying(t)
	n.connects(t, "shop")
	n.connects(t, "shop")
	n.connects(t, "shop-eu")
	n.newBox(t, "owner", "a.box")
	for i, subject := range []string{"granted", "*"} {
		n.control.apply(t, &machine.GrantAdd{
			Principal: "operator/eve", ID: [8]byte{9, byte(i)}, Subject: subject, Actions: machine.ActionSend,
			Resource: ">",
		})
	}
	var names []string
	for m := (wire.PrincipalList{Limit: 1}); ; {
		answer, err := n.s.listPrincipals(context.Background(), &m, false)
		if err != nil {
			t.Fatal(err)
		}
		page := answer.(*wire.PrincipalListReply)
		if item := page.Items[0]; item.Grants+item.Mailboxes > 0 || item.IssuedMillis != 0 {
			names = append(names, item.Principal)
		}
		if m.After = page.Next; m.After == "" {
			break
		}
	}
	if want := []string{"granted", "owner", "shop", "shop", "shop-eu"}; !slices.Equal(names, want) {
		t.Errorf("the list has %v, want %v", names, want)
	}
}
