package storage

import (
	"bytes"

	"github.com/sealmq/sealmq/internal/codec"
)

// Certificate is the newest certificate that the cluster has recorded for a public key.
type Certificate struct {
	Key         [16]byte // [Hash16] of its public key, used in the row's key
	State       CertificateState
	UntilMillis int64 // when it expires
	DER         []byte
}

// CertificateState is the reason why the cluster stores a certificate.
type CertificateState uint8

// The states of a certificate. All except the first require feature level 4.
const (
	CertificateRenewal CertificateState = iota // renewed, and stored for its holder to fetch
	CertificateSeen                            // its holder has connected with it
	CertificateRetired                         // an operator has excluded it from renewal
)

// certificateWithState is the version of the row of a certificate that is not a renewal.
const certificateWithState = 2

func (c *Certificate) append(dst []byte) []byte {
	if c.State == CertificateRenewal {
		dst = append(dst, rowVersion)
	} else {
		dst = append(dst, certificateWithState, byte(c.State))
	}
	dst = codec.AppendUvarint(dst, uint64(c.UntilMillis))
	return append(dst, c.DER...)
}

func (c *Certificate) decode(row []byte) error {
	r := codec.NewReader(row)
	c.State = CertificateRenewal
	if versionIn(&r, rowVersion, certificateWithState) == certificateWithState {
		c.State = CertificateState(r.U8())
		if c.State != CertificateSeen && c.State != CertificateRetired {
			r.Fail(errValue)
		}
	}
	c.UntilMillis = int64(r.Uvarint())
	c.DER = bytes.Clone(r.Rest())
	return damaged("certificate", r.Done())
}
