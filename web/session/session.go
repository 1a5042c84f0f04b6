package session

import (
	"sync"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/web/account"
	"github.com/sealmq/sealmq/wire"
)

// The times of a session.
const (
	Idle   = 15 * time.Minute // it ends if the person does nothing for this long
	Life   = 8 * time.Hour    // it ends after this long in any case
	Recent = 5 * time.Minute  // for this long after authenticating, the person may do what cannot be undone
)

// Session is the sign-in of one person in one browser. Its exported fields never change.
type Session struct {
	ID      string // not a secret
	Name    string
	Account [8]byte
	Method  wire.SignInMethods
	Proved  time.Time // when the person authenticated; zero if that is unknown

	began   time.Time
	dialing sync.Mutex // held while the connection is replaced

	// The mutex of the Store guards these.
	used       time.Time
	standing   Standing
	generation uint64
	connection *Connection // nil after the session has ended
	code       code
}

// Standing is what pages show of an account without reading it. It grants nothing.
type Standing struct {
	Role    string
	Methods wire.SignInMethods
}

func standingOf(a *account.Account) Standing { return Standing{a.RoleName(), a.Credentials.Methods()} }

// code lets one key of the command line get a certificate.
type code struct {
	hash    [32]byte // of the code and the key's fingerprint
	expires time.Time
}

// IsRecent reports whether the person has authenticated within [Recent].
func (s *Session) IsRecent(now time.Time) bool { return now.Sub(s.Proved) < Recent }

func (s *Session) over(now time.Time) bool {
	return now.Sub(s.used) >= Idle || now.Sub(s.began) >= Life
}

// Connection is a client that acts as a person at one address. It is closed when its last user releases it.
type Connection struct {
	Client *client.Client
	who    pki.SignIn

	mu    sync.Mutex
	users int
}

func (c *Connection) hold() *Connection {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.users++
	return c
}

// Release ends one use of the connection.
func (c *Connection) Release() {
	c.mu.Lock()
	c.users--
	last := c.users == 0
	c.mu.Unlock()
	if last {
		c.Client.Close()
	}
}
