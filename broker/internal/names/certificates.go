package names

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/sealmq/sealmq/broker/internal/background"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

const (
	// maxQueued bounds the certificates that a node has seen and the cluster does not keep yet.
	maxQueued = 4096
	// certificatesPerBatch is how many are proposed together. They then share an entry, after which every node copies
	// its table of all certificates.
	certificatesPerBatch = 64
	// maxSeenCertificateBytes lets a certificate fit into the 1 KiB that one node may ask of another. Those that SealMQ
	// signs for clients are smaller.
	maxSeenCertificateBytes = 960
	// retryAfterFailure is how long a node waits when the cluster cannot keep them at present, and retryWhenFull when
	// it has no room.
	retryAfterFailure, retryWhenFull = time.Second, time.Hour
)

// Certificates has the control group keep the certificates that clients connect with, and reads those that it
// keeps. A connection costs a look into a map: only a certificate that is new to the cluster causes a write.
type Certificates struct {
	node       Node
	control    Control
	statements *Statements
	o          Options
	wakeUp     chan struct{} // has room for one signal, that a certificate waits

	mu          sync.Mutex
	waiting     map[[16]byte]machine.CertificateSeen
	signedNames map[string]*pki.Certificate // by principal: the cluster lacks the signed names in these

	parsing sync.Mutex
	parsed  map[[16]byte]Certificate // the rows of the control group, as of the last look

	index certificateIndex
}

// Certificate is a certificate that the cluster keeps, or that a client of this node is connected with.
type Certificate struct {
	pki.Life
	DER          []byte
	Principal    string
	IssuedMillis int64
	Kept         wire.Kept
	Held         bool   // see storage.CertificateHeld
	Connections  uint64 // to this node

	node             bool
	membership       *org.Membership // nil if it names no organisation
	needsUnexpired   bool
	shownUntilMillis int64 // see storage.Certificate
}

// isTemporary reports whether the certificate lasts for less than a year. Early versions recorded the time of issue to
// within an hour.
func (c *Certificate) isTemporary() bool {
	return pki.IsTemporary(time.Duration(c.UntilMillis-c.IssuedMillis) * time.Millisecond)
}

// EnqueueIfNew queues a client's certificate for storage in the control group, unless the cluster has it already or it
// is the short-lived one of a person. It never waits.
func (k *Certificates) EnqueueIfNew(shown *pki.Certificate) {
	command := machine.CertificateSeen{
		Key: storage.Hash16(string(shown.PublicKey())), UntilMillis: shown.Until.UnixMilli(),
		Certificate: shown.DER(),
	}
	if !k.control.Renewals().Has(&command) && shown.Name.Role != pki.Person {
		k.enqueue(command)
	}
}

// enqueue queues a certificate for storage and wakes run. It drops the certificate if that is too large, the queue is
// full, or the queue has one for the same key that lasts at least as long.
func (k *Certificates) enqueue(command machine.CertificateSeen) {
	if len(command.Certificate) > maxSeenCertificateBytes {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.waiting == nil {
		k.waiting = map[[16]byte]machine.CertificateSeen{}
	}
	if len(k.waiting) < maxQueued && k.waiting[command.Key].UntilMillis < command.UntilMillis {
		k.waiting[command.Key] = command
	}
	k.wake()
}

// wake tells run that there is work. It never blocks.
func (k *Certificates) wake() { background.Signal(k.wakeUp) }

// enqueueSignedName queues the signed name in a certificate for storage in the control group. It never waits.
func (k *Certificates) enqueueSignedName(shown *pki.Certificate) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.signedNames == nil {
		k.signedNames = map[string]*pki.Certificate{}
	}
	if len(k.signedNames) < maxQueued {
		k.signedNames[shown.Name.Principal()] = shown
	}
	k.wake()
}

// storeQueuedNames stores the signed names that are waiting. It reports whether it has stored all.
func (k *Certificates) storeQueuedNames(ctx context.Context) bool {
	k.mu.Lock()
	signedNames := maps.Clone(k.signedNames)
	k.mu.Unlock()
	for _, principal := range slices.Sorted(maps.Keys(signedNames)) {
		done := k.storeSignedName(ctx, signedNames[principal])
		if !done {
			return false
		}
		k.mu.Lock()
		if k.signedNames[principal] == signedNames[principal] {
			delete(k.signedNames, principal)
		}
		k.mu.Unlock()
	}
	return true
}

// run stores the queued certificates and names in the control group, with retries, until ctx ends.
func (k *Certificates) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-k.wakeUp:
		}
		for retry := k.storeQueued(ctx); retry > 0 && ctx.Err() == nil; retry = k.storeQueued(ctx) {
			beat.Sleep(ctx, retry)
		}
	}
}

// storeQueued stores the queued signed names and certificates in the control group. It returns how long to wait before
// the next attempt, or 0 if none is needed.
func (k *Certificates) storeQueued(ctx context.Context) (retry time.Duration) {
	control := k.control
	storedAll := k.storeQueuedNames(ctx)
	if !storedAll {
		return retryAfterFailure
	}
	k.mu.Lock()
	waiting := slices.Collect(maps.Values(k.waiting))
	k.mu.Unlock()
	for some := range slices.Chunk(waiting, certificatesPerBatch) {
		retries := make([]time.Duration, len(some))
		var all sync.WaitGroup
		for i := range some {
			all.Go(func() { retries[i] = k.storeCertificate(ctx, &some[i]) })
		}
		all.Wait()
		retry = max(retry, slices.Max(retries))
		if retry == retryWhenFull {
			k.o.Log.Warn("the cluster cannot store more client certificates; backups will not contain new " +
				"certificates, so keep a current copy of ca/issued")
			break
		}
		if retry > 0 && (ctx.Err() != nil || control.Leader() == "") {
			break
		}
	}
	return retry
}

// storeCertificate stores one certificate in the control group if necessary, and removes it from the queue. After a
// failure, it returns how long to wait before the next attempt.
func (k *Certificates) storeCertificate(ctx context.Context, command *machine.CertificateSeen,
) (retry time.Duration) {
	control := k.control
	if kept := control.Renewals(); !kept.Has(command) || kept.ChangesHeld(command) {
		code, err := control.KeepCertificate(ctx, command)
		switch {
		case err == nil && code == machine.CodeFull:
			return retryWhenFull
		case err != nil || code != machine.CodeOK:
			return retryAfterFailure
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.waiting[command.Key].UntilMillis == command.UntilMillis {
		delete(k.waiting, command.Key)
	}
	return 0
}

// parseKnownCertificate parses a certificate in DER form. It returns false if the certificate is malformed.
func parseKnownCertificate(der []byte) (Certificate, bool) {
	c, err := pki.ParseCertificateDER(der)
	if err != nil {
		return Certificate{}, false
	}
	membership, _ := org.MembershipOf(c.X509())
	return Certificate{
		Life: c.Life(), DER: der, Principal: c.Name.Principal(), node: c.Name.Role == pki.Node,
		IssuedMillis: c.Issued.UnixMilli(), membership: membership, needsUnexpired: NeedsUnexpired(c),
	}, true
}

var keptByState = [...]wire.Kept{
	storage.CertificateRenewal: wire.KeptRenewal, storage.CertificateSeen: wire.KeptSeen,
	storage.CertificateRetired: wire.KeptRetired, storage.CertificateHeld: wire.KeptRenewal,
}

// listStored returns the certificates that the cluster keeps, without those that have expired long ago and those of
// authorities that this node does not trust any more.
func (k *Certificates) listStored() (all []Certificate) {
	trusted := map[[8]byte]bool{}
	for _, life := range k.o.Trusted() {
		trusted[life.Signer] = trusted[life.Signer] || life.Authority
	}
	ended := k.node.NowMillis() - machine.ExpiredKeptMillis
	k.parsing.Lock()
	defer k.parsing.Unlock()
	rows := k.control.Renewals()
	parsed := make(map[[16]byte]Certificate, len(rows))
	for key, row := range rows {
		c, ok := k.parsed[key]
		if !ok || !bytes.Equal(c.DER, row.DER) {
			c, ok = parseKnownCertificate(row.DER)
			if !ok {
				continue
			}
		}
		c.Kept = keptByState[row.State]
		c.Held, c.shownUntilMillis = row.State == storage.CertificateHeld, row.ShownUntilMillis
		parsed[key] = c
		if c.UntilMillis > ended && (c.node || trusted[c.Signer]) {
			all = append(all, c)
		}
	}
	k.parsed = parsed
	return all
}

// List returns the certificates that the cluster keeps and this node trusts, plus the others with which clients are
// connected to this node. shown has the certificate of each connection.
func (k *Certificates) List(shown []*pki.Certificate) []Certificate {
	all := k.listStored()
	connected := map[string]uint64{}
	for _, c := range shown {
		connected[string(c.DER())]++
	}
	for i := range all {
		all[i].Connections = connected[string(all[i].DER)]
		delete(connected, string(all[i].DER))
	}
	for der, n := range connected {
		if c, ok := parseKnownCertificate([]byte(der)); ok {
			c.Connections = n
			all = append(all, c)
		}
	}
	return all
}

// findFirstExpiring returns the client certificate that expires first without a renewal, once for temporary
// certificates (true) and once for the others (false). It skips blocked and retired ones, which are meant to expire.
func (k *Certificates) findFirstExpiring() map[bool]wire.ExpiringCertificate {
	all := map[bool]wire.ExpiringCertificate{}
	grants, now := k.control.Grants(), k.node.NowMillis()
	for _, c := range k.listStored() {
		_, blocked := grants.BlockOf(machine.Caller{Principal: c.Principal, IssuedMillis: c.IssuedMillis})
		if blocked || c.node || c.Kept == wire.KeptRetired || c.isTemporary() && c.UntilMillis < now {
			continue
		}
		// A renewal does not help a holder who can fetch it only until the present certificate expires.
		if early := c.UntilMillis - c.shownUntilMillis; c.needsUnexpired && early > 0 &&
			c.shownUntilMillis > now-machine.ExpiredKeptMillis {
			c.IssuedMillis -= early
			c.RenewMillis -= early
			c.UntilMillis -= early
		}
		first, found := all[c.isTemporary()]
		if !found || c.UntilMillis < first.UntilMillis {
			first.Principal, first.RenewMillis, first.UntilMillis = c.Principal, c.RenewMillis, c.UntilMillis
		}
		if c.RenewMillis <= now {
			first.Due++
		}
		all[c.isTemporary()] = first
	}
	return all
}

// AddExpiryInfo adds the client certificates that expire first to a node's description.
func (k *Certificates) AddExpiryInfo(info *wire.NodeInfo) {
	for temporary, first := range k.findFirstExpiring() {
		info.SetExpiring(temporary, first)
	}
}

var expiryMetric = prometheus.NewDesc("sealmq_client_certificate_expiry_timestamp_seconds",
	"Earliest expiry of a client certificate that has not been renewed, as Unix time.", []string{"temporary"}, nil)

func (k *Certificates) Describe(to chan<- *prometheus.Desc) { to <- expiryMetric }

func (k *Certificates) Collect(to chan<- prometheus.Metric) {
	for temporary, first := range k.findFirstExpiring() {
		to <- prometheus.MustNewConstMetric(expiryMetric, prometheus.GaugeValue, float64(first.UntilMillis/1000),
			strconv.FormatBool(temporary))
	}
}

// ListOf returns all stored certificates of a principal by the hash of their key, even expired ones.
func (k *Certificates) ListOf(principal string) map[[16]byte]Certificate {
	all, name := map[[16]byte]Certificate{}, principal[strings.IndexByte(principal, '/')+1:]
	for key, row := range k.control.Renewals() {
		if strings.Contains(string(row.DER), name) { // Parsing costs far more.
			if c, ok := parseKnownCertificate(row.DER); ok && c.Principal == principal {
				all[key] = c
			}
		}
	}
	return all
}

// KeepSignedName stores the signed name in a client's certificate, unless the cluster has it. It waits for a short
// time at most, and then leaves the name in the queue.
func (k *Certificates) KeepSignedName(ctx context.Context, shown *pki.Certificate) {
	done := k.storeSignedName(ctx, shown)
	if !done {
		k.enqueueSignedName(shown)
	}
}

// storeSignedName stores the signed name in a client's certificate, unless the cluster has it. It returns false if
// a later attempt is needed.
func (k *Certificates) storeSignedName(ctx context.Context, shown *pki.Certificate) (done bool) {
	m, _ := org.MembershipOf(shown.X509())
	if m == nil || m.Name == nil || shown.Name.Role != pki.Service {
		return true
	}
	if k.control.Leader() == "" {
		return false
	}
	change := k.statements.newChange("node/" + k.o.Self)
	err := change.addStatement(m.Name)
	if err != nil || len(change.Command.Items) == 0 {
		return true
	}
	// One node may ask only 1 KiB of another. The last item is the name, and the others are deletions that can wait.
	items := &change.Command.Items
	*items = (*items)[max(len(*items)-8, 0):]
	ctx, cancel := context.WithTimeout(ctx, storeNameTimeout)
	defer cancel()
	for i := range change.Events {
		code, err := k.control.Record(ctx, &change.Events[i])
		if err != nil || code != machine.CodeOK {
			return false
		}
	}
	code, err := k.control.KeepStatements(ctx, &change.Command)
	return err == nil && code == machine.CodeOK
}
