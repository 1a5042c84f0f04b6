package server

import (
	"bytes"
	"cmp"
	"crypto/sha256"

	"github.com/sealmq/sealmq/broker/internal/names"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// handleRenewalList lists the principals and their certificates for an operator who renews them.
func handleRenewalList(r *request, m *wire.PrincipalList) (wire.Message, error) {
	if err := cmp.Or(mayRenewCertificates(r), r.checkClusterOpen()); err != nil {
		return nil, err
	}
	if err := r.catchUp([]Group{r.server.control}); err != nil { // The operator asks only one node.
		return nil, err
	}
	return r.server.listPrincipals(r.ctx, m, true)
}

// handleRenewalSlotMap names the nodes to an operator whose context may lack the leader.
func handleRenewalSlotMap(r *request, m *wire.SlotMap) (wire.Message, error) {
	if err := mayRenewCertificates(r); err != nil {
		return nil, err
	}
	return handleSlotMap(r, m)
}

// handleCertificatePut stores a renewed certificate, or retires a stored one.
func handleCertificatePut(r *request, m *wire.CertificatePut) (wire.Message, error) {
	if err := cmp.Or(r.server.control.MustLead(), mayRenewCertificates(r)); err != nil {
		return nil, err
	}
	if m.Retires() {
		return &wire.Done{}, retireCertificate(r, m.Certificate)
	}
	return &wire.Done{}, storeRenewal(r, m)
}

// handleCertificateGet returns the newest certificate for the key that the caller has authenticated with.
func handleCertificateGet(r *request, m *wire.CertificateGet) (wire.Message, error) {
	if !r.server.control.Fresh() {
		return nil, errStale
	}
	if err := r.checkNotBlocked(); err != nil {
		return nil, err
	}
	shown := r.certificate
	renewal := r.server.control.Renewals().Waiting(shown.PublicKey(), shown.Until.UnixMilli())
	reply := &wire.CertificateGetReply{Certificate: renewal}
	if renewal != nil && shown.Name.Role != pki.Service {
		renewed, err := r.server.o.CheckRenewal(renewal)
		if err != nil {
			return new(wire.CertificateGetReply), nil // It has expired, or this node does not trust its CA.
		}
		if names.NeedsUnexpired(renewed) && r.server.node.NowMillis() > shown.Until.UnixMilli() {
			return nil, refusal(wire.CodeUnauthenticated, "the certificate has expired, and is not unattended")
		}
		reply.SetAuthority(renewed.Authority)
	}
	if !m.Unsaved() {
		r.server.names.Certificates.NoteSaved(shown)
	}
	return reply, nil
}

// mayRenewCertificates returns an error unless the caller is an operator with a valid certificate.
func mayRenewCertificates(r *request) error {
	if !r.server.control.Fresh() {
		return errStale
	}
	if err := r.checkNotBlocked(); err != nil {
		return err
	}
	if !r.isOperator() || r.server.node.NowMillis() > r.expires.UnixMilli() {
		return notOperator("only an operator with an unexpired certificate can manage certificate renewals")
	}
	return nil
}

// storeRenewal stores a renewed certificate until its holder fetches it. A CA of the cluster must have signed it.
func storeRenewal(r *request, m *wire.CertificatePut) error {
	control := r.server.control
	renewed, err := r.server.o.CheckRenewal(m.Certificate)
	if err != nil {
		return refusal(wire.CodeBadRequest, "the certificate was not issued by a CA of this cluster: %s", err)
	}
	if renewed.Name.Role != pki.Node {
		holder := machine.Caller{
			Principal: renewed.Name.Principal(), IssuedMillis: m.ReplacedMillis,
			Key: sha256.Sum256(renewed.PublicKey()),
		}
		if _, blocked := control.Grants().BlockOf(holder); blocked {
			return refusal(wire.CodePreconditionFailed, "%s is blocked", holder.Principal)
		}
	}
	command := machine.CertificatePut{
		Principal: r.principal, Key: storage.Hash16(string(renewed.PublicKey())),
		UntilMillis: renewed.Until.UnixMilli(), Certificate: m.Certificate,
	}
	act := r.newAuditEvent(audit.Renew, renewed.Name.Principal(), "until=%s", formatUnixMillis(command.UntilMillis))
	return commitAuditedCommand(r, act, command.Append)
}

// retireCertificate records that the stored certificate for a key is not to be renewed.
func retireCertificate(r *request, der []byte) error {
	retired, err := pki.ParseCertificateDER(der)
	if err != nil {
		return refusal(wire.CodeBadRequest, "this is not the certificate of a service or an operator")
	}
	command := machine.Retire{Key: storage.Hash16(string(retired.PublicKey()))}
	if !bytes.Equal(r.server.control.Renewals()[command.Key].DER, der) {
		return refusal(wire.CodeNotFound, "this certificate is not stored in the cluster")
	}
	act := r.newAuditEvent(audit.Retire, retired.Name.Principal(), "until=%s",
		formatUnixMillis(retired.Until.UnixMilli()))
	return commitAuditedCommand(r, act, command.Append)
}

// commitAuditedCommand writes an event to the audit log, then proposes a command of the control group and waits for it.
func commitAuditedCommand(r *request, act *machine.Audit, command func([]byte) []byte) error {
	return r.runAudited(act, func() error {
		done := make(awaited, 1)
		return done.wait(r.server.control.ProposeNow(node.NewCommand(command, done)))
	})
}

// listCertificates returns the certificates that the cluster keeps, and those with which clients are connected here.
func (s *Server) listCertificates() []names.Certificate {
	clients, _ := s.clients.listConns()
	shown := make([]*pki.Certificate, len(clients))
	for i, c := range clients {
		shown[i] = c.certificate
	}
	return s.names.Certificates.List(shown)
}
