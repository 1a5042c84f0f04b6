package broker

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/sealmq/sealmq/internal/sys/files"
)

const (
	// certificatesInterval is how often the node checks its certificates for changed files and for expiry.
	certificatesInterval = time.Minute
	// warnEvery is how often the log warns of a certificate that should be renewed.
	warnEvery = 24 * time.Hour
)

// expiryWarning records when the log last warned about the expiry of a certificate.
type expiryWarning struct {
	at    time.Time
	ended bool // it said that the certificate has ended
}

// all returns the identities of the listeners that are enabled.
func (ids *identities) all() (all []*identity) {
	for _, id := range []*identity{ids.client, ids.peer, ids.operator} {
		if id != nil {
			all = append(all, id)
		}
	}
	return all
}

// areValidAt reports whether neither the client certificate nor the peer certificate has expired at a time.
func (ids *identities) areValidAt(now time.Time) bool {
	return now.Before(ids.client.NotAfter()) && now.Before(ids.peer.NotAfter())
}

// earliestExpiryToRenew returns the earliest expiry among the certificates that are due for renewal, or the zero time
// if none is due.
func (ids *identities) earliestExpiryToRenew() (first time.Time) {
	for _, id := range ids.all() {
		if at := id.NotAfter(); !time.Now().Before(id.RenewFrom()) && (first.IsZero() || at.Before(first)) {
			first = at
		}
	}
	return first
}

// watchCertificates loads certificates whose files have changed, fetches renewals that the cluster stores, and warns of
// certificates that expire soon or have expired. It runs until ctx ends.
func (b *Broker) watchCertificates(ctx context.Context) {
	versions := map[*identity]string{}
	for _, id := range b.identities.all() {
		versions[id] = id.filesVersion()
	}
	warned := map[*identity]expiryWarning{}
	for {
		next := cmp.Or(b.o.Testing.CertificatesLook, certificatesInterval)
		for _, id := range b.identities.all() {
			if now := id.filesVersion(); now != versions[id] {
				versions[id] = now
				b.reloadIdentity(id)
			}
			b.fetchRenewal(id)
			left := time.Until(id.NotAfter())
			ended, last := left <= 0, warned[id]
			if ended {
				next = min(next, time.Second) // a new file helps at once
			} else {
				next = min(next, left)
			}
			if time.Now().Before(id.RenewFrom()) || last.ended == ended && time.Since(last.at) < warnEvery {
				continue
			}
			warned[id] = expiryWarning{time.Now(), ended}
			if !ended {
				b.log.Warn("certificate expires soon; on the host that has the CA keys, run: sealmq renew",
					"listener", id.section, "until", id.NotAfter())
			} else {
				b.log.Error("certificate has expired; on the host that has the CA keys, run: sealmq renew",
					"listener", id.section, "until", id.NotAfter())
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(next):
		}
	}
}

// fetchRenewal installs the renewed certificate that the cluster stores for an identity, if there is one. It logs
// failures.
func (b *Broker) fetchRenewal(id *identity) {
	renewal := b.node.Control().Renewals().Waiting(id.PublicKey(), id.NotAfter().UnixMilli())
	if renewal == nil {
		return
	}
	unwritten, err := id.Renew(renewal)
	if err != nil {
		b.log.Warn("cannot use the renewed certificate", "listener", id.section, "err", err)
		return
	}
	b.log.Info("fetched the renewed certificate from the cluster", "listener", id.section, "until", id.NotAfter())
	if unwritten != nil {
		b.log.Warn("cannot save the renewed certificate; the node will fetch it again after every start",
			"listener", id.section, "err", unwritten)
	}
}

// reloadIdentity loads the certificate files of one listener again. If that fails, it logs a warning, and the listener
// keeps its certificate.
func (b *Broker) reloadIdentity(id *identity) {
	before := id.NotAfter()
	if err := id.reload(); err != nil {
		b.log.Warn("cannot load the changed certificate files; keeping the previous certificate",
			"listener", id.section, "err", err)
	} else if !id.NotAfter().Equal(before) {
		b.log.Info("loaded a new certificate", "listener", id.section, "until", id.NotAfter())
	}
}

// filesVersion returns a text that changes when one of the identity's files does.
func (id *identity) filesVersion() string {
	var all strings.Builder
	for _, path := range append([]string{id.files.Cert, id.files.Key}, id.files.CAs...) {
		if info, err := files.Stat(path); err == nil {
			all.WriteString(info.ModTime().String())
		}
		all.WriteByte('\n')
	}
	return all.String()
}
