package machine

import (
	"bytes"
	"maps"

	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// CertificatePut keeps a renewed certificate until its holder has fetched it, or it ends. It takes the place of an
// earlier one for the same key. Nodes check the certificate before they propose this.
type CertificatePut struct {
	Principal   string // who brings it
	Key         [16]byte
	UntilMillis int64 // when the certificate ends
	Certificate []byte
}

// Append appends the command to an entry.
func (c *CertificatePut) Append(dst []byte) []byte {
	start := len(dst)
	dst = begin(dst, KindCertificatePut)
	dst = appendPrincipal(dst, c.Principal)
	dst = append(dst, c.Key[:]...)
	dst = codec.AppendU64(dst, uint64(c.UntilMillis))
	dst = codec.AppendBytes(dst, c.Certificate)
	return frame(dst, start)
}

func (c *CertificatePut) decode(r *codec.Reader, n *names) {
	c.Principal, c.Key, c.UntilMillis = n.read(r), r.Array16(), int64(r.U64())
	c.Certificate = r.Bytes(MaxCertificateBytes)
	if c.UntilMillis <= 0 || len(c.Certificate) == 0 {
		r.Fail(errRange)
	}
}

// Renewals holds the renewed certificates of the cluster, by the hash of their public key. It is never changed, only
// replaced.
type Renewals map[[16]byte]storage.Certificate

// Renewals returns the renewed certificates after all that was applied.
func (c *Control) Renewals() Renewals { return *c.renewals.Load() }

func (c *Control) publishRenewals() {
	all := Renewals(maps.Clone(c.certificates))
	c.renewals.Store(&all)
}

func (c *Control) certificatePut(cmd *CertificatePut, o *Outcome) {
	for key, row := range c.certificates {
		if row.UntilMillis <= c.confirmed() {
			delete(c.certificates, key)
			c.batch.DeleteCertificate(key)
			c.renewed = true
		}
	}
	if _, replaces := c.certificates[cmd.Key]; !replaces && len(c.certificates) >= MaxCertificates {
		o.Code = CodeFull
		return
	}
	row := storage.Certificate{
		Key: cmd.Key, UntilMillis: cmd.UntilMillis, DER: bytes.Clone(cmd.Certificate),
	}
	c.certificates[cmd.Key] = row
	c.renewed = true
	c.batch.PutCertificate(&row)
}
