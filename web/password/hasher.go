// Package password has the parts of a sign-in with a password: Argon2id hashes, one-time codes (TOTP), and the delays
// that follow wrong tries.
package password

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"golang.org/x/crypto/argon2"
	"golang.org/x/text/unicode/norm"
)

// The limits of a password.
const (
	MinCharacters = 12
	MaxBytes      = 1024
)

// A hash takes its memory only while it runs, and at most maxRunning run at once.
const maxRunning, maxWaiting = 4, 64

// The errors of a [Hasher].
var (
	ErrShort = fmt.Errorf("a password needs at least %d characters", MinCharacters)
	ErrBusy  = errors.New("too many passwords are waiting to be checked")
)

// Cost has the parameters of Argon2id.
type Cost struct {
	KiB, Passes uint32
	Lanes       uint8
}

// DefaultCost is the second recommendation of RFC 9106.
var DefaultCost = Cost{KiB: 64 << 10, Passes: 3, Lanes: 4}

// costForm is the beginning of a hash in PHC form. The salt and the key follow.
const costForm = "$argon2id$v=19$m=%d,t=%d,p=%d$"

// Hasher makes and checks hashes within a bounded amount of memory.
type Hasher struct {
	cost              Cost
	admitted, running chan struct{}
	argon             func(password, salt []byte, passes, kiB uint32, lanes uint8, size uint32) []byte
}

// NewHasher returns a hasher whose new hashes have a cost.
func NewHasher(c Cost) *Hasher {
	return &Hasher{c, make(chan struct{}, maxRunning+maxWaiting), make(chan struct{}, maxRunning), argon2.IDKey}
}

// Hash returns the hash of a new password.
func (h *Hasher) Hash(ctx context.Context, password string) (string, error) {
	if utf8.RuneCountInString(norm.NFC.String(password)) < MinCharacters {
		return "", ErrShort
	}
	salt := make([]byte, 16)
	rand.Read(salt)
	key, err := h.derive(ctx, password, salt, h.cost)
	text := base64.RawStdEncoding.EncodeToString
	return fmt.Sprintf(costForm+"%s$%s", h.cost.KiB, h.cost.Passes, h.cost.Lanes, text(salt), text(key)), err
}

// Verify reports whether a password has a hash. An empty hash matches no password, and takes as long as any other.
func (h *Hasher) Verify(ctx context.Context, hash, password string) (bool, error) {
	cost, salt, want := h.cost, make([]byte, 16), []byte(nil)
	if hash != "" {
		var rest string
		_, err := fmt.Sscanf(hash, costForm+"%s", &cost.KiB, &cost.Passes, &cost.Lanes, &rest)
		saltText, keyText, _ := strings.Cut(rest, "$")
		salt, _ = base64.RawStdEncoding.DecodeString(saltText) // what is damaged matches no password
		want, _ = base64.RawStdEncoding.DecodeString(keyText)
		if err != nil || cost.Passes == 0 || cost.Lanes == 0 {
			return false, errors.New("the hash of the password has an unknown form")
		}
	}
	key, err := h.derive(ctx, password, salt, cost)
	return err == nil && subtle.ConstantTimeCompare(key, want) == 1, err
}

func (h *Hasher) derive(ctx context.Context, password string, salt []byte, c Cost) ([]byte, error) {
	select {
	case h.admitted <- struct{}{}:
		defer func() { <-h.admitted }()
	default:
		return nil, ErrBusy
	}
	select {
	case h.running <- struct{}{}:
		defer func() { <-h.running }()
	case <-ctx.Done():
		return nil, ErrBusy
	}
	// Keyboards differ in how they encode the same letter.
	return h.argon([]byte(norm.NFC.String(password)), salt, c.Passes, c.KiB, c.Lanes, 32), nil
}
