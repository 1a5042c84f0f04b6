package storage

import (
	"bytes"
	"errors"

	"github.com/sealmq/sealmq/internal/codec"
)

// Certificate is the newest certificate that the cluster has recorded for a public key.
type Certificate struct {
	Key         [16]byte // [Hash16] of its public key, used in the row's key
	State       CertificateState
	UntilMillis int64 // when it expires
	DER         []byte
	// ShownUntilMillis is when the certificate expires that the holder has instead of this renewal, or 0.
	ShownUntilMillis int64
}

// IsRenewal reports whether the certificate is stored for its holder to fetch.
func (c *Certificate) IsRenewal() bool {
	return c.State == CertificateRenewal || c.State == CertificateHeld
}

// CertificateState is the reason why the cluster stores a certificate.
type CertificateState uint8

// The states of a certificate. All except the first require feature level 4.
const (
	CertificateRenewal CertificateState = iota // renewed, and stored for its holder to fetch
	CertificateSeen                            // its holder has connected with it
	CertificateRetired                         // an operator has excluded it from renewal
	CertificateHeld                            // renewed, and its holder cannot be locked out; requires level 5
)

// certificateWithState is the version of the row of a certificate that is not a renewal.
const certificateWithState = 2

// certificateWithHolder is the version of the row of a renewal about whose holder something is known.
const certificateWithHolder = 3

func (c *Certificate) append(dst []byte) []byte {
	if c.State == CertificateHeld || c.State == CertificateRenewal && c.ShownUntilMillis != 0 {
		dst = codec.AppendUvarint(append(dst, certificateWithHolder, byte(c.State)), uint64(c.ShownUntilMillis))
	} else if c.State == CertificateRenewal {
		dst = append(dst, rowVersion)
	} else {
		dst = append(dst, certificateWithState, byte(c.State))
	}
	dst = codec.AppendUvarint(dst, uint64(c.UntilMillis))
	return append(dst, c.DER...)
}

func (c *Certificate) decode(row []byte) error {
	r := codec.NewReader(row)
	c.State, c.ShownUntilMillis = CertificateRenewal, 0
	switch readVersion(&r, rowVersion, certificateWithState, certificateWithHolder) {
	case certificateWithHolder:
		c.State = CertificateState(r.U8())
		c.ShownUntilMillis = int64(r.Uvarint())
		if !c.IsRenewal() || (c.State == CertificateHeld) != (c.ShownUntilMillis == 0) {
			r.Fail(errValue)
		}
	case certificateWithState:
		c.State = CertificateState(r.U8())
		if c.State != CertificateSeen && c.State != CertificateRetired {
			r.Fail(errValue)
		}
	}
	c.UntilMillis = int64(r.Uvarint())
	c.DER = bytes.Clone(r.Rest())
	return wrapDamaged("certificate", r.Done())
}

// MaxSealedBytes is the maximum size of [Person.Sealed].
const MaxSealedBytes = 16 << 10

// Person is the account of somebody who signs in at an issuer.
type Person struct {
	Name string // without the prefix of its principal; the key
	// ID is in every certificate of the person. It changes when the account is reset, which ends them all.
	ID      [8]byte
	Version uint64 // grows with every change
	Role    uint8

	Invitation         [32]byte // the hash of the unused invitation; zero if there is none
	InvitedUntilMillis int64
	Inviter            string // who has made the unused invitation, unless that is the creator

	Creator                       string
	CreatedMillis, SignedInMillis int64

	Methods uint8  // the ways in which the person can sign in, according to the issuer
	Sealed  []byte // the credentials, which only the issuer can decrypt
}

func (p *Person) append(dst []byte) []byte {
	dst = append(codec.AppendBytes8(append(dst, rowVersion), []byte(p.Name)), p.ID[:]...)
	dst = append(append(codec.AppendUvarint(dst, p.Version), p.Role), p.Invitation[:]...)
	dst = codec.AppendBytes8(appendInts(dst, p.InvitedUntilMillis), []byte(p.Creator))
	dst = codec.AppendBytes(append(appendInts(dst, p.CreatedMillis, p.SignedInMillis), p.Methods), p.Sealed)
	if p.Inviter != "" {
		dst = codec.AppendBytes8(dst, []byte(p.Inviter))
	}
	return dst
}

func (p *Person) decode(row []byte) error {
	r := codec.NewReader(row)
	expectRowVersion(&r)
	*p = Person{
		Name: string(r.Bytes8()), ID: r.Array8(), Version: r.Uvarint(), Role: r.U8(), Invitation: r.Array32(),
		InvitedUntilMillis: int64(r.Uvarint()), Creator: string(r.Bytes8()), CreatedMillis: int64(r.Uvarint()),
		SignedInMillis: int64(r.Uvarint()), Methods: r.U8(),
	}
	if sealed := r.Bytes(MaxSealedBytes); len(sealed) > 0 {
		p.Sealed = bytes.Clone(sealed)
	}
	if r.Len() > 0 {
		p.Inviter = string(r.Bytes8())
		if p.Inviter == "" {
			r.Fail(errors.New("the inviter is empty"))
		}
	}
	return wrapDamaged("account", r.Done())
}

// PutPerson writes an account.
func (b *Batch) PutPerson(p *Person) {
	b.v = p.append(b.v[:0])
	b.set(b.key(tablePerson).str(p.Name))
}

// DeletePerson deletes an account.
func (b *Batch) DeletePerson(name string) { b.delete(b.key(tablePerson).str(name)) }

// Person reads an account.
func (r Reader) Person(name string) (p Person, err error) {
	err = getRow(r.state, r.key(nil, tablePerson).str(name), p.decode)
	return p, err
}

// People calls fn with the accounts whose names are at or after from, in the order of their names.
func (r Reader) People(from string, fn func(*Person) error) error {
	return r.scan(r.key(nil, tablePerson).str(from), r.key(nil, tablePerson+1), func(_, row []byte) error {
		var p Person
		if err := p.decode(row); err != nil {
			return err
		}
		return fn(&p)
	})
}

// Issuer says where people sign in.
type Issuer struct {
	Principal string // the key
	URL       string
}

func (i *Issuer) append(dst []byte) []byte {
	return codec.AppendBytes8(codec.AppendBytes8(append(dst, rowVersion), []byte(i.Principal)), []byte(i.URL))
}

func (i *Issuer) decode(row []byte) error {
	r := codec.NewReader(row)
	expectRowVersion(&r)
	*i = Issuer{string(r.Bytes8()), string(r.Bytes8())}
	return wrapDamaged("issuer", r.Done())
}

// PutIssuer writes an issuer, or deletes it if it has no URL.
func (b *Batch) PutIssuer(i *Issuer) {
	if i.URL == "" {
		b.delete(b.key(tableIssuer).str(i.Principal))
		return
	}
	b.v = i.append(b.v[:0])
	b.set(b.key(tableIssuer).str(i.Principal))
}

// Issuers returns all issuers.
func (r Reader) Issuers() (all []Issuer, err error) {
	err = r.scan(r.key(nil, tableIssuer), r.key(nil, tableIssuer+1), func(_, row []byte) error {
		all = append(all, Issuer{})
		return all[len(all)-1].decode(row)
	})
	return all, err
}

// PutCertificate writes a certificate.
func (b *Batch) PutCertificate(c *Certificate) {
	b.v = c.append(b.v[:0])
	b.set(b.key(tableRenewal).bytes(c.Key[:]))
}

// DeleteCertificate deletes the certificate for a public key.
func (b *Batch) DeleteCertificate(key [16]byte) { b.delete(b.key(tableRenewal).bytes(key[:])) }

// Certificates returns every certificate.
func (r Reader) Certificates() ([]Certificate, error) {
	var out []Certificate
	table := r.key(nil, tableRenewal)
	err := r.scan(table, prefixEnd(table), func(k, row []byte) error {
		var c Certificate
		copy(c.Key[:], k[3:])
		if err := c.decode(row); err != nil {
			return err
		}
		out = append(out, c)
		return nil
	})
	return out, err
}
