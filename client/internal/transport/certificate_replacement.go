package transport

import (
	"encoding/base64"
	"encoding/binary"
	"strings"
	"time"
)

// IdentityReplacedAt returns when the CA has let a new identity key replace a lost one, or zero. o may be nil. Package
// pki writes this statement, but clients do not link it.
func (o *Certificate) IdentityReplacedAt() time.Time {
	if o == nil {
		return time.Time{}
	}
	leaf := o.leaf()
	if leaf == nil {
		return time.Time{}
	}
	for _, unit := range leaf.Subject.OrganizationalUnit {
		text, is := strings.CutPrefix(unit, "identity1:")
		if b, err := base64.RawStdEncoding.DecodeString(text); is && err == nil && len(b) == 32+8 {
			return time.UnixMilli(int64(binary.BigEndian.Uint64(b[32:])))
		}
	}
	return time.Time{}
}
