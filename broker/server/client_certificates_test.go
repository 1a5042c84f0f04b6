package server

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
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

func newCertifying(t *testing.T, level uint8) *certifying {
	n := &certifying{fakeNode: newFakeNode(t)}
	n.millis.Store(time.Now().UnixMilli())
	n.control.apply(t, &machine.Raise{Level: level})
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
	n.s = n.server()
	n.s.o.Trusted = func() []pki.Life { return trusted }
	return n
}

// connects has a service with a new certificate come, and returns that certificate.
func (n *certifying) connects(t *testing.T, name string, lifetime time.Duration) *pki.Certificate {
	t.Helper()
	shown := n.shows(t, name, lifetime)
	n.s.certificates.storeQueued(t.Context())
	return shown
}

// shows is connects without storing the certificate.
func (n *certifying) shows(t *testing.T, name string, lifetime time.Duration) *pki.Certificate {
	t.Helper()
	leaf, err := n.authority.IssueService(name, lifetime)
	if err != nil {
		t.Fatal(err)
	}
	shown, err := pki.ParseCertificate(leaf.CertPEM)
	if err != nil {
		t.Fatal(err)
	}
	n.s.certificates.enqueueIfNew(shown)
	return shown
}

func TestOneWriteForEachNewCertificate(t *testing.T) {
	n := newCertifying(t, machine.LevelClientCerts-1)
	writes := func(since, want uint64) {
		t.Helper()
		n.s.certificates.storeQueued(t.Context())
		if got := n.control.Status().Applied - since; got != want {
			t.Fatalf("%d writes, want %d", got, want)
		}
	}
	n.authority = n.authority.Replacing(pki.Replacement{Millis: 1})
	shown := n.connects(t, strings.Repeat("s", 64), 0) // the largest certificate that there is
	writes(1, 0)                                       // the upgrade is not finished
	n.control.apply(t, &machine.Raise{Level: machine.LevelClientCerts})
	n.control.lost.Store(true)
	writes(2, 0) // no leader takes it
	n.control.lost.Store(false)
	writes(2, 1)
	n.s.certificates.enqueueIfNew(shown)
	writes(2, 1)
	if n.control.Renewals().Waiting(shown.PublicKey(), 0) != nil {
		t.Error("a certificate that nobody has handed over can be fetched")
	}
}

// oneByOne is a control group that takes one certificate at a time, and can refuse every third one.
type oneByOne struct {
	Control
	mu      sync.Mutex
	refuses bool
	calls   int
}

func (c *oneByOne) KeepCertificate(ctx context.Context, command *machine.CertificateSeen) (machine.Code, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.calls++; c.refuses && c.calls%3 == 0 {
		return 0, context.DeadlineExceeded
	}
	return c.Control.KeepCertificate(ctx, command)
}

// Certificates are proposed in batches. Those that a batch fails to store must be proposed again, and no others.
func TestManyNewCertificates(t *testing.T) {
	const services = 3 * (certificatesAtOnce + 1)
	n := newCertifying(t, machine.Level)
	control := &oneByOne{Control: n.s.control, refuses: true}
	for i := range services {
		n.shows(t, fmt.Sprint("service-", i), 0)
	}
	n.s.control = control
	before := n.control.Status().Applied
	if retry := n.s.certificates.storeQueued(t.Context()); retry != keepRetry {
		t.Errorf("after failures, it retries in %v", retry)
	}
	control.refuses = false
	if retry := n.s.certificates.storeQueued(t.Context()); retry != 0 {
		t.Errorf("after no failure, it retries in %v", retry)
	}
	if writes := n.control.Status().Applied - before; writes != services || control.calls != services+services/3 {
		t.Errorf("%d proposals made %d writes for %d certificates", control.calls, writes, services)
	}
}

func TestFirstCertificateToExpire(t *testing.T) {
	const day = 24 * time.Hour
	n := newCertifying(t, machine.Level)
	first := func(temporary bool, want string, due uint64) {
		t.Helper()
		var info wire.NodeInfo
		n.s.certificates.addExpiryInfo(&info)
		if got, _ := info.Expiring(temporary); got.Principal != want || got.Due != due {
			t.Fatalf("the first is %+v, want %q of %d", got, want, due)
		}
	}
	n.connects(t, "intern", 30*day)
	n.connects(t, "thief", 366*day)
	former := n.connects(t, "former", 367*day)
	n.connects(t, "shop", 368*day)
	n.authority, _ = pki.CreateAuthority(pki.Client, [16]byte{1})
	n.connects(t, "untrusted", 365*day)
	first(true, "intern", 0)
	first(false, "thief", 0)
	n.millis.Add((340 * day).Milliseconds())
	first(true, "", 0)
	first(false, "thief", 3)
	n.control.apply(t, &machine.Block{Principal: "operator/eve", Subject: "thief", BeforeMillis: n.NowMillis()})
	first(false, "former", 2)
	n.control.apply(t, &machine.Retire{Key: storage.Hash16(string(former.PublicKey()))})
	n.millis.Add((40 * day).Milliseconds())
	first(false, "shop", 1) // the warning outlasts the certificate
	n.millis.Add((30 * day).Milliseconds())
	first(false, "", 0)
}

// A certificate from a machine whose clock is ahead is accepted before the time at which it says it was issued.
func TestBlockReachesACertificateFromTheFuture(t *testing.T) {
	n := newCertifying(t, machine.Level)
	issued := n.connects(t, "shop", 0).Issued.UnixMilli()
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
	n := newCertifying(t, machine.Level)
	n.connects(t, "shop", 0)
	n.connects(t, "shop", 0)
	n.connects(t, "shop-eu", 0)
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
