package transport

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/store"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/roundtrip"
	"github.com/sealmq/sealmq/wire"
)

const (
	// renewalTime is how long before its end a certificate should be renewed. One that lasts less than half a year
	// should be renewed in the last third of its life. Nodes go by the same rule.
	renewalTime = 60 * 24 * time.Hour
	// certificateLook is how often a client looks whether its certificate ends soon.
	certificateLook = 24 * time.Hour
)

// CertificateEnds returns when the client's certificate expires, and whether it is time to renew it.
func (t *Transport) CertificateEnds() (at time.Time, soon bool) {
	leaf := t.Certificate.leaf()
	if leaf == nil {
		return time.Time{}, false
	}
	if saved := t.Certificate.savedIfOlder(); saved != nil && !isUnattended(leaf) {
		leaf = saved // After that one has expired, a new process cannot fetch the renewal.
	}
	soon = time.Until(leaf.NotAfter) < min(renewalTime, leaf.NotAfter.Sub(leaf.NotBefore)/3)
	return leaf.NotAfter, soon && !isPersonal(leaf)
}

// watchCertificate looks once a day whether the cluster has a renewal of the client's certificate, and warns if it ends
// soon.
func (t *Transport) watchCertificate() {
	if t.Lazy {
		t.renewIfSoon(t.ctx)
	}
	for {
		if at, soon := t.CertificateEnds(); soon {
			t.Log.Warn("the client certificate expires soon; run sealmq renew on the host that has the CA",
				"until", at)
			t.OnEvent(Event{Kind: EventCertificateEnding, Until: at})
		}
		select {
		case <-t.ctx.Done():
			return
		case <-time.After(certificateLook):
		case <-t.urgent:
		}
		t.fetchRenewal(t.ctx)
	}
}

// renewIfSoon is fetchRenewal for a certificate that ends soon, or whose renewal a node calls urgent.
func (t *Transport) renewIfSoon(ctx context.Context) {
	if _, soon := t.CertificateEnds(); soon || t.Hello().UrgentRenewal() {
		ctx, stop := context.WithTimeout(ctx, handshakeTimeout)
		defer stop()
		t.fetchRenewal(ctx)
		select {
		case <-t.urgent:
		default:
		}
	}
}

// FetchCertificate fetches a renewal now, and returns the certificate in use. It fails if that has expired.
func (t *Transport) FetchCertificate(ctx context.Context) (*x509.Certificate, error) {
	err := t.fetchRenewal(ctx)
	leaf := t.Certificate.leaf()
	expired := outOfDateError(nil, "the client's certificate", leaf)
	if expired != nil && (err == nil || errs.Is(err, errs.CodeUnauthenticated)) {
		return nil, expired
	}
	return leaf, err
}

// fetchRenewal puts the renewal of the client's certificate into use, if the cluster has one. It asks several nodes,
// because one may not have heard of it yet.
func (t *Transport) fetchRenewal(ctx context.Context) error {
	if t.Certificate.isPersonal() {
		return nil
	}
	_, err := t.renewing.Do(ctx, t, func(ctx context.Context) (struct{}, error) {
		return struct{}{}, t.askNodesForRenewal(ctx)
	})
	return err
}

// askNodesForRenewal asks one node after another for a renewed certificate, until one has it or enough have answered.
// It fails if no node has given a usable answer.
func (t *Transport) askNodesForRenewal(ctx context.Context) (failed error) {
	answers := 0
	for _, n := range t.routes.KnownNodes() {
		n.mu.Lock()
		addresses := slices.Clone(n.addresses)
		n.mu.Unlock()
		for _, address := range addresses {
			found, err := t.fetchRenewalFrom(ctx, n.ID, address)
			if err == nil {
				answers++
			}
			if found || answers == enoughAnswers || ctx.Err() != nil {
				return err
			} else if err == nil {
				break
			} else if failed == nil || errs.Is(failed, errs.CodeUnreachable) {
				failed = err
			}
		}
	}
	if answers > 0 {
		return nil
	}
	return failed
}

// fetchRenewalFrom asks one address for a renewed certificate. If there is a valid one, it puts that into use and
// returns true.
func (t *Transport) fetchRenewalFrom(ctx context.Context, node, address string) (found bool, err error) {
	reply, err := t.askRenewal(ctx, node, address)
	if err != nil {
		t.Log.Debug("no renewed certificate from a node", "node", node, "error", err)
		return false, dialError(describeNode(node), nil, err)
	} else if len(reply.Certificate) == 0 {
		return false, nil
	}
	renewed, err := t.checkRenewal(reply.Certificate, reply.Authority())
	if err == nil && t.bringsOrganisation(renewed) {
		joining, cancel := context.WithTimeout(ctx, handshakeTimeout)
		defer cancel()
		err = t.BeforeJoining(joining)
	}
	if err != nil {
		t.Log.Warn("a node has a renewed certificate that the client cannot use", "node", node, "error", err)
		e := errs.New(errs.CodeConfig, err, "cannot use the renewed certificate")
		e.Hint = "If the CAs were replaced, copy client-ca.crt and operator-ca.crt beside the context"
		return false, e
	}
	unwritten := t.Certificate.adoptRenewal(renewed)
	t.Log.Info("fetched the renewed client certificate", "until", renewed.NotAfter)
	t.OnEvent(Event{Kind: EventCertificateRenewed, Until: renewed.NotAfter})
	if unwritten != nil && !store.IsReadOnly(unwritten) {
		t.Log.Warn("cannot save the renewed certificate; it will be fetched again after a restart", "error", unwritten)
	}
	if t.Certificate.savedIfOlder() == nil {
		t.askRenewal(ctx, node, address) // This shows the cluster that the renewal is saved.
	}
	return true, nil
}

// bringsOrganisation reports whether a renewed certificate gives the client its first organisation.
func (t *Transport) bringsOrganisation(renewed *x509.Certificate) bool {
	now, _ := t.Certificate.Membership()
	next, _ := org.MembershipOf(renewed)
	return now == nil && next != nil
}

// askRenewal asks a node for the newest certificate for the client's key. The result is empty if the cluster has no
// newer one. Neither side minds on this connection that a certificate has ended: nothing secret goes over it, and what
// comes is checked.
func (t *Transport) askRenewal(ctx context.Context, node, address string) (*wire.CertificateGetReply, error) {
	config := t.tlsConfig(node)
	config.NextProtos = []string{wire.RenewalALPN}
	config.VerifyConnection = func(cs tls.ConnectionState) error { return t.verifyServer(cs, node, true) }
	var reply *wire.CertificateGetReply
	err := t.newAttempt(node, address).run(ctx, config, func(conn *tlsConn) (err error) {
		defer conn.gather.Close()
		defer conn.sendCloseNotify()
		reply, err = t.requestRenewal(conn)
		return err
	})
	return reply, err
}

// requestRenewal sends the request for a renewed certificate on an open connection, and reads the reply.
func (t *Transport) requestRenewal(conn *tlsConn) (*wire.CertificateGetReply, error) {
	request := new(wire.CertificateGet)
	if t.Certificate.savedIfOlder() != nil {
		request.SetUnsaved()
	}
	reply := new(wire.CertificateGetReply)
	refused, err := roundtrip.Call(conn, wire.NewFrameReader(conn), request, reply)
	switch {
	case err != nil:
		return nil, err
	case refused != nil:
		return nil, errs.FromFailure(refused)
	}
	return reply, nil
}

// checkRenewal refuses a certificate that is not from the authority that the client trusts, is not for the client's key
// and name, does not end later than the present one, or would loosen the rules for signed names.
func (t *Transport) checkRenewal(der, authority []byte) (*x509.Certificate, error) {
	renewed, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, err
	}
	_, err = renewed.Verify(x509.VerifyOptions{
		Roots: t.renewalRoots(authority), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	})
	old := t.Certificate.leaf()
	switch {
	case err != nil:
		return nil, err
	case old == nil, !bytes.Equal(renewed.RawSubjectPublicKeyInfo, old.RawSubjectPublicKeyInfo),
		len(renewed.URIs) != 1, len(old.URIs) != 1, renewed.URIs[0].String() != old.URIs[0].String():
		return nil, errors.New("the certificate is for a different key or name")
	case !renewed.NotAfter.After(old.NotAfter):
		return nil, errors.New("the certificate does not expire later than the current one")
	}
	now, unread := org.MembershipOf(old)
	next, invalid := org.MembershipOf(renewed)
	if err := cmp.Or(unread, invalid, now.Admits(next)); err != nil {
		return nil, fmt.Errorf("%w; if that is intended, copy the certificate to this host", err)
	}
	return renewed, nil
}
