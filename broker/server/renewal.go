package server

import (
	"bytes"
	"cmp"
	"strings"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// serveRenewals serves a connection on which renewed certificates are brought or fetched. Its client may have shown a
// certificate that is out of date. The connection stays among the strangers, and gets the same time for every request
// that a stranger has.
func (c *conn) serveRenewals() {
	defer c.cut()
	frames := wire.NewFrameReader(c.tls)
	for {
		c.tls.SetDeadline(time.Now().Add(wire.PreAuthMillis * time.Millisecond))
		t, request, payload, err := frames.Next()
		if err != nil {
			return
		}
		answer, err := c.renewal(t, payload)
		if err != nil {
			c.noteDenied(err)
			failure := c.server.failure(c.server.control, err)
			c.server.metrics.failures(failure.Code).Inc()
			answer = failure
		}
		if _, err := c.tls.Write(wire.AppendFrame(nil, request, answer)); err != nil {
			return
		}
	}
}

func (c *conn) renewal(t wire.Type, payload []byte) (wire.Message, error) {
	switch t {
	case wire.TypeCertificateGet:
		if err := new(wire.CertificateGet).Decode(payload); err != nil {
			return nil, decodeError(err)
		}
		return c.certificateGet()
	case wire.TypeCertificatePut:
		var m wire.CertificatePut
		if err := m.Decode(payload); err != nil {
			return nil, decodeError(err)
		}
		return &wire.Done{}, c.certificatePut(&m)
	case wire.TypePrincipalList:
		var m wire.PrincipalList
		if err := m.Decode(payload); err != nil {
			return nil, decodeError(err)
		}
		if err := cmp.Or(c.mayBring(), c.closedOut()); err != nil {
			return nil, err
		}
		return c.server.listPrincipals(&m)
	}
	return nil, refusal(wire.CodeUnsupported, "this connection is for renewed certificates only")
}

func decodeError(err error) error {
	code, _ := wire.CodeOf(err)
	return refusal(code, "%s", err)
}

// certificateGet returns the newest certificate for the key that the client has proved.
func (c *conn) certificateGet() (wire.Message, error) {
	if !c.server.control.Fresh() {
		return nil, errStale
	}
	if err := c.blocked(); err != nil {
		return nil, err
	}
	shown := c.certificate
	renewal := c.server.control.Renewals().Waiting(shown.PublicKey(), shown.Until.UnixMilli())
	return &wire.CertificateGetReply{Certificate: renewal}, nil
}

// mayBring returns an error unless the client is an operator whose certificate is good.
func (c *conn) mayBring() error {
	if !c.server.control.Fresh() {
		return errStale
	}
	if err := c.blocked(); err != nil {
		return err
	}
	if !strings.HasPrefix(c.principal, machine.OperatorPrefix) ||
		c.server.node.NowMillis() > c.expires.UnixMilli() {
		return notOperator("only an operator may bring certificates, with a good one")
	}
	return nil
}

// certificatePut keeps a renewed certificate for its holder. Only an operator may bring one, though it would be worth
// nothing to anybody unless an authority of the cluster had signed it.
func (c *conn) certificatePut(m *wire.CertificatePut) error {
	control := c.server.control
	if err := cmp.Or(control.MustLead(), c.mayBring()); err != nil {
		return err
	}
	if m.Retires() {
		return c.retire(m.Certificate)
	}
	if err := needsLevel(control, machine.LevelRenewals); err != nil {
		return err
	}
	renewed, err := c.server.o.CheckRenewal(m.Certificate)
	if err != nil {
		return refusal(wire.CodeBadRequest, "the certificate is not from an authority of this cluster: %s", err)
	}
	if renewed.Name.Role != pki.Node {
		holder := machine.Caller{Principal: renewed.Name.Principal(), IssuedMillis: m.ReplacedMillis}
		if _, blocked := control.Grants().BlockOf(holder); blocked {
			return refusal(wire.CodePreconditionFailed, "%s is blocked", holder.Principal)
		}
	}
	command := machine.CertificatePut{
		Principal: c.principal, Key: storage.Hash16(string(renewed.PublicKey())),
		UntilMillis: renewed.Until.UnixMilli(), Certificate: m.Certificate,
	}
	act := c.act(audit.Renew, renewed.Name.Principal(), "until=%s", moment(command.UntilMillis))
	return c.awaitAudited(act, command.Append)
}

// retire notes that the certificate that the cluster keeps for a key is not to be renewed.
func (c *conn) retire(der []byte) error {
	if err := needsLevel(c.server.control, machine.LevelClientCerts); err != nil {
		return err
	}
	retired, err := pki.ParseCertificateDER(der)
	if err != nil {
		return refusal(wire.CodeBadRequest, "this is not the certificate of a service or an operator")
	}
	command := machine.Retire{Key: storage.Hash16(string(retired.PublicKey()))}
	if !bytes.Equal(c.server.control.Renewals()[command.Key].DER, der) {
		return refusal(wire.CodeNotFound, "the cluster does not keep this certificate")
	}
	act := c.act(audit.Retire, retired.Name.Principal(), "until=%s", moment(retired.Until.UnixMilli()))
	return c.awaitAudited(act, command.Append)
}

// awaitAudited writes an act to the audit log, and then waits for a command of the control group.
func (c *conn) awaitAudited(act *machine.Audit, command func([]byte) []byte) error {
	return c.audited(act, func() error {
		done := make(awaited, 1)
		if err := c.server.control.ProposeNow(node.NewCommand(command, done)); err != nil {
			return err
		}
		return <-done
	})
}

// awaited gets the error of a command that somebody waits for.
type awaited chan error

func (a awaited) Done(o *machine.Outcome, err error) {
	if err == nil && o.Code != machine.CodeOK {
		err = codeError(o.Code)
	}
	a <- err
}
