// Package ticket lets the browser keep the state of an unfinished sign-in. The server stores nothing until a sign-in
// has succeeded, so strangers cannot fill a table and crowd others out.
package ticket

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"maps"
	"sync"
	"time"
)

// Life is how long a ticket is valid.
const Life = 10 * time.Minute

// ErrInvalid means that a ticket has expired or been spent, or that it is not from this process or for this purpose.
var ErrInvalid = errors.New("the ticket is not valid")

// Office seals and opens tickets. Its key exists only in memory, so no other process accepts them.
type Office struct {
	aead cipher.AEAD
	now  func() time.Time

	mu    sync.Mutex
	spent map[string]time.Time // when each expires
}

// Ticket is an opened ticket.
type Ticket struct {
	ID      string
	Expires time.Time
	Value   any
}

// NewOffice returns an office with a new key.
func NewOffice(now func() time.Time) *Office {
	key := make([]byte, 32)
	rand.Read(key)
	block, _ := aes.NewCipher(key) // these fail only for other sizes
	aead, _ := cipher.NewGCMWithRandomNonce(block)
	return &Office{aead: aead, now: now, spent: map[string]time.Time{}}
}

// Seal returns a ticket that contains a value, which must have a JSON form. The ticket is base64url text.
func (o *Office) Seal(purpose string, value any) string {
	plain, _ := json.Marshal(Ticket{rand.Text(), o.now().Add(Life), value}) // Open refuses an empty one
	return base64.RawURLEncoding.EncodeToString(o.aead.Seal(nil, nil, plain, []byte(purpose)))
}

// Open reads the value of a ticket into a pointer.
func (o *Office) Open(purpose, text string, value any) (Ticket, error) {
	sealed, _ := base64.RawURLEncoding.DecodeString(text) // what is damaged does not open
	plain, err := o.aead.Open(nil, nil, sealed, []byte(purpose))
	t := Ticket{Value: value}
	if err != nil || json.Unmarshal(plain, &t) != nil || !o.now().Before(t.Expires) {
		return Ticket{}, ErrInvalid
	}
	return t, nil
}

// Spend fails if it was called for the same ticket before. Call it only after the browser has proved something.
func (o *Office) Spend(t Ticket) error {
	now := o.now()
	o.mu.Lock()
	defer o.mu.Unlock()
	if _, spent := o.spent[t.ID]; spent || !now.Before(t.Expires) {
		return ErrInvalid
	}
	maps.DeleteFunc(o.spent, func(_ string, expires time.Time) bool { return now.Sub(expires) > time.Minute })
	o.spent[t.ID] = t.Expires
	return nil
}
