package names

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

func TestOneWriteForEachNewCertificate(t *testing.T) {
	n := newFakeCluster(t)
	writes := func(since, want uint64) {
		t.Helper()
		n.service.Certificates.storeQueued(t.Context())
		if got := n.Entries() - since; got != want {
			t.Fatalf("%d writes, want %d", got, want)
		}
	}
	n.authority = n.authority.Replacing(pki.Replacement{Millis: 1})
	n.lost.Store(true)
	shown := n.connects(t, strings.Repeat("s", 64), 0) // the largest certificate that there is
	writes(1, 0)                                       // no leader takes it
	n.lost.Store(false)
	writes(1, 1)
	n.service.Certificates.EnqueueIfNew(shown)
	writes(1, 1)
	if n.Renewals().Waiting(shown.PublicKey(), 0) != nil {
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
	const services = 3 * (certificatesPerBatch + 1)
	n := newFakeCluster(t)
	control := &oneByOne{Control: n, refuses: true}
	for i := range services {
		n.shows(t, fmt.Sprint("service-", i), 0)
	}
	n.service.Certificates.control = control
	before := n.Entries()
	if retry := n.service.Certificates.storeQueued(t.Context()); retry != retryAfterFailure {
		t.Errorf("after failures, it retries in %v", retry)
	}
	control.refuses = false
	if retry := n.service.Certificates.storeQueued(t.Context()); retry != 0 {
		t.Errorf("after no failure, it retries in %v", retry)
	}
	if writes := n.Entries() - before; writes != services || control.calls != services+services/3 {
		t.Errorf("%d proposals made %d writes for %d certificates", control.calls, writes, services)
	}
}

func TestFirstCertificateToExpire(t *testing.T) {
	const day = 24 * time.Hour
	n := newFakeCluster(t)
	first := func(temporary bool, want string, due uint64) {
		t.Helper()
		var info wire.NodeInfo
		n.service.Certificates.AddExpiryInfo(&info)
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
	n.Ahead.Add((340 * day).Milliseconds())
	first(true, "", 0)
	first(false, "thief", 3)
	n.MustCommit(&machine.Block{Principal: "operator/eve", Subject: "thief", BeforeMillis: n.NowMillis()})
	first(false, "former", 2)
	n.MustCommit(&machine.Retire{Key: storage.Hash16(string(former.PublicKey()))})
	n.Ahead.Add((40 * day).Milliseconds())
	first(false, "shop", 1) // the warning outlasts the certificate
	n.Ahead.Add((30 * day).Milliseconds())
	first(false, "", 0)
}
