package pki

import (
	"crypto/x509"
	"encoding/base64"
	"encoding/binary"
	"strings"
)

// Replacement is an authority's word, in a service's certificate, that an identity key takes the place of those that
// the service had until then. Renewals keep it as it is, so that they give a replaced key no new claim.
type Replacement struct {
	Key    [32]byte
	Millis int64 // unix milliseconds; 0 if the certificate says no such thing
}

// replacementPrefix begins the organizational unit of a subject that states a replacement.
const replacementPrefix = "identity1:"

// Replacing returns an authority whose certificates state r.
func (a *Authority) Replacing(r Replacement) *Authority {
	with := *a
	with.replacement = r
	return &with
}

func (r Replacement) units() []string {
	if r.Millis == 0 {
		return nil
	}
	b := binary.BigEndian.AppendUint64(r.Key[:], uint64(r.Millis))
	return []string{replacementPrefix + base64.RawStdEncoding.EncodeToString(b)}
}

// ReplacementOf returns what a certificate states.
func ReplacementOf(c *x509.Certificate) Replacement {
	for _, unit := range c.Subject.OrganizationalUnit {
		text, is := strings.CutPrefix(unit, replacementPrefix)
		if b, err := base64.RawStdEncoding.DecodeString(text); is && err == nil && len(b) == 32+8 {
			return Replacement{[32]byte(b), int64(binary.BigEndian.Uint64(b[32:]))}
		}
	}
	return Replacement{}
}
