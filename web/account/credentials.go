package account

import (
	"net/netip"
	"time"

	"github.com/sealmq/sealmq/wire"
)

// The limits of one account.
const (
	MaxPasskeys = 10
	MaxSignIns  = 20
)

// Credentials is the sealed part of an account. Its JSON form is stored in the cluster, so fields can only be added.
type Credentials struct {
	Passkeys []Passkey `json:"passkeys,omitempty"`
	Password *Password `json:"password,omitempty"`
	Provider *Subject  `json:"provider,omitempty"` // excludes the other two

	SignIns []SignIn `json:"sign_ins,omitempty"` // the newest first

	// Generation counts removed and replaced credentials. Each of them ends all sessions but the one named ChangedBy.
	Generation uint64 `json:"generation,omitempty"`
	ChangedBy  string `json:"changed_by,omitempty"`
}

// Passkey is a WebAuthn credential.
type Passkey struct {
	ID        []byte    `json:"id"`
	PublicKey []byte    `json:"public_key"` // in COSE form
	Host      string    `json:"host"`       // the only host name for which it works
	Counter   uint32    `json:"counter,omitempty"`
	Synced    bool      `json:"synced,omitempty"` // its authenticator said at the last use that it has a backup
	Label     string    `json:"label,omitempty"`
	Created   time.Time `json:"created"`
	Used      time.Time `json:"used,omitzero"`
}

// Password is a password together with its second factor. There is never one without the other.
type Password struct {
	Hash    string    `json:"hash"` // in PHC form
	Seed    []byte    `json:"seed"` // of the one-time codes
	Step    int64     `json:"step"` // the time step of the last code that was accepted
	Created time.Time `json:"created"`
}

// Subject identifies a person at an OpenID Connect provider.
type Subject struct {
	Issuer string `json:"issuer"`
	ID     string `json:"subject"`
}

// SignIn is an entry in the history of an account. It is the only place where a person's address is stored.
type SignIn struct {
	At          time.Time          `json:"at"`
	From        netip.Addr         `json:"from"`
	Method      wire.SignInMethods `json:"method"`
	CommandLine bool               `json:"command_line,omitempty"`
}

// Methods returns the ways in which the person can sign in.
func (c *Credentials) Methods() (m wire.SignInMethods) {
	if len(c.Passkeys) > 0 {
		m |= wire.MethodPasskey
	}
	if c.Password != nil {
		m |= wire.MethodPassword
	}
	if c.Provider != nil {
		m |= wire.MethodProvider
	}
	return m
}

// Note adds a sign-in to the history, and forgets the oldest one if the history is full.
func (c *Credentials) Note(s SignIn) {
	s.At = s.At.UTC().Truncate(time.Second)
	c.SignIns = append([]SignIn{s}, c.SignIns[:min(len(c.SignIns), MaxSignIns-1)]...)
}

// EndSessions ends all sessions of the person but one, at every replica of sealmq-web.
func (c *Credentials) EndSessions(except string) { c.Generation, c.ChangedBy = c.Generation+1, except }
