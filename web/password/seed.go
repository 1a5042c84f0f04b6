package password

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha1"
	"crypto/subtle"
	"encoding/base32"
	"encoding/binary"
	"fmt"
	"net/url"
	"strings"
	"time"
)

const stepSeconds = 30

// Seed is the secret of one-time codes as in RFC 6238: SHA-1, six digits and 30 seconds. Many apps support no other
// parameters.
type Seed []byte

// NewSeed returns a random seed.
func NewSeed() Seed {
	s := make(Seed, sha1.Size)
	rand.Read(s)
	return s
}

// Text returns the seed as people type it into an app.
func (s Seed) Text() string {
	return base32.StdEncoding.WithPadding(base32.NoPadding).EncodeToString(s)
}

// URI returns what apps read from a QR code.
func (s Seed) URI(name, host string) string {
	return "otpauth://totp/SealMQ:" + url.PathEscape(name+"@"+host) + "?secret=" + s.Text() + "&issuer=SealMQ"
}

// Code returns the code at a time.
func (s Seed) Code(at time.Time) string { return s.code(at.Unix() / stepSeconds) }

func (s Seed) code(step int64) string {
	mac := hmac.New(sha1.New, s)
	mac.Write(binary.BigEndian.AppendUint64(nil, uint64(step)))
	sum := mac.Sum(nil)
	return fmt.Sprintf("%06d", binary.BigEndian.Uint32(sum[sum[len(sum)-1]&0xf:])&0x7fffffff%1_000_000)
}

// Match returns the time step of a code. It accepts the present step and its two neighbours, because clocks differ. The
// caller must refuse a step that is not later than the last one that it has accepted.
func (s Seed) Match(typed string, now time.Time) (step int64, ok bool) {
	typed = strings.Join(strings.Fields(typed), "")
	present := now.Unix() / stepSeconds
	for candidate := present - 1; candidate <= present+1; candidate++ {
		if subtle.ConstantTimeCompare([]byte(s.code(candidate)), []byte(typed)) == 1 {
			step, ok = candidate, true
		}
	}
	return step, ok
}
