package machine

import (
	"strings"

	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// Forget is the last step of erasing the metadata of a principal. It deletes what no other command deletes: the
// principal's certificates and statements, and the URL of an issuer.
type Forget struct {
	Principal    string // who erases
	Subject      string
	Certificates [][16]byte // the hashes of their keys
}

// Append appends the command to an entry.
func (c *Forget) Append(dst []byte) []byte {
	start := len(dst)
	dst = appendPrincipal(appendPrincipal(begin(dst, KindForget), c.Principal), c.Subject)
	dst = codec.AppendUvarint(dst, uint64(len(c.Certificates)))
	for i := range c.Certificates {
		dst = append(dst, c.Certificates[i][:]...)
	}
	return frame(dst, start)
}

func (c *Forget) decode(r *codec.Reader, n *names) {
	*c = Forget{Principal: n.read(r), Subject: string(r.Bytes8())}
	for range r.Count(MaxCertificates, 16) {
		c.Certificates = append(c.Certificates, r.Array16())
	}
}

func (c *Control) forgetPrincipal(cmd *Forget, o *Outcome) {
	if !c.audit.admitAct(audit.Act{Principal: cmd.Principal, Kind: audit.MetadataErase, Subject: cmd.Subject}, o) {
		return
	}
	for _, key := range cmd.Certificates {
		delete(c.certificates, key)
		c.batch.DeleteCertificate(key)
		c.renewed = true
	}
	c.batch.DeleteStatements(cmd.Subject)
	if strings.HasPrefix(cmd.Subject, IssuerPrefix) {
		c.batch.PutIssuer(&storage.Issuer{Principal: cmd.Subject})
	}
}
