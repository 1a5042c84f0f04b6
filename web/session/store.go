// Package session keeps the sessions of signed-in people in memory. Each session has its own connection to the cluster,
// whose certificate names the person and the browser's address. The nodes thus decide every permission.
package session

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/login"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/web/account"
	"github.com/sealmq/sealmq/wire"
)

// The limits of a [Store]. A person's sign-in beyond MaxPerPerson ends that person's least recently used session.
const (
	Max          = 1024
	MaxPerPerson = 8
)

// The errors of a [Store], apart from those of the client.
var (
	ErrFull  = errors.New("too many people are signed in")
	ErrEnded = errors.New("the session has ended")
)

// Dial connects as a person, with a certificate that lasts for life.
type Dial func(ctx context.Context, who pki.SignIn, life time.Duration) (*client.Client, error)

// Store has the sessions of one process.
type Store struct {
	dial Dial
	now  func() time.Time

	mu      sync.Mutex
	byToken map[[32]byte]*Session // by the hash of the token, so that the time of a look-up reveals nothing
}

// NewStore returns a store without sessions.
func NewStore(dial Dial, now func() time.Time) *Store {
	return &Store{dial: dial, now: now, byToken: map[[32]byte]*Session{}}
}

// Connect connects as a person who is about to get a session. The caller releases the connection.
func (t *Store) Connect(ctx context.Context, a *account.Account, from netip.Addr) (*Connection, error) {
	return t.connect(ctx, pki.SignIn{Name: a.Name, Account: a.ID, From: from}, Life)
}

func (t *Store) connect(ctx context.Context, who pki.SignIn, life time.Duration) (*Connection, error) {
	c, err := t.dial(ctx, who, life)
	if err != nil {
		return nil, err
	}
	return &Connection{Client: c, who: who, users: 1}, nil
}

// Begin starts a session, and returns the secret token for its cookie.
func (t *Store) Begin(a *account.Account, c *Connection, method wire.SignInMethods, proved time.Time) (string, error) {
	now, token := t.now(), rand.Text()
	s := &Session{
		ID: rand.Text(), Name: a.Name, Account: a.ID, Method: method, Proved: proved,
		began: now, used: now, standing: standingOf(a), generation: a.Credentials.Generation,
	}
	t.mu.Lock()
	var own []*Session
	for _, other := range t.byToken {
		if other.Name == s.Name {
			own = append(own, other)
		}
	}
	if len(t.byToken) >= Max && len(own) == 0 {
		t.mu.Unlock()
		return "", ErrFull
	}
	var oldest *Session
	if len(t.byToken) >= Max || len(own) >= MaxPerPerson {
		oldest = slices.MinFunc(own, func(a, b *Session) int { return a.used.Compare(b.used) })
	}
	s.connection, t.byToken[sha256.Sum256([]byte(token))] = c.hold(), s
	t.mu.Unlock()
	t.End(oldest)
	return token, nil
}

// Find returns the session of a token, or nil. Only a request that the person has made, and not a page that refreshes
// itself, is active and keeps the session from becoming idle.
func (t *Store) Find(token string, active bool) *Session {
	now, hash := t.now(), sha256.Sum256([]byte(token))
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.byToken[hash]
	if s == nil || s.over(now) {
		return nil
	}
	if active {
		s.used = now
	}
	return s
}

// Standing returns what the session's account was like when it was last read.
func (t *Store) Standing(s *Session) Standing {
	t.mu.Lock()
	defer t.mu.Unlock()
	return s.standing
}

// Use returns the session's connection, which the caller releases. If the browser has moved to another address, Use
// connects again, so that the nodes judge that address.
func (t *Store) Use(ctx context.Context, s *Session, from netip.Addr) (*Connection, error) {
	if c, err := t.current(s, from); c != nil || err != nil {
		return c, err
	}
	s.dialing.Lock()
	defer s.dialing.Unlock()
	if c, err := t.current(s, from); c != nil || err != nil {
		return c, err
	}
	c, err := t.connect(ctx, pki.SignIn{Name: s.Name, Account: s.Account, From: from}, Life-t.now().Sub(s.began))
	if err != nil {
		return nil, err
	}
	t.mu.Lock()
	old := s.connection
	if old != nil {
		s.connection = c.hold()
	}
	t.mu.Unlock()
	if old == nil {
		c.Release()
		return nil, ErrEnded
	}
	old.Release()
	return c, nil
}

// current returns the session's connection if that names an address, and otherwise nil.
func (t *Store) current(s *Session, from netip.Addr) (*Connection, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case s.connection == nil:
		return nil, ErrEnded
	case s.connection.who.From != from:
		return nil, nil
	}
	return s.connection.hold(), nil
}

// End ends a session, which may be nil.
func (t *Store) End(s *Session) { t.endIf(func(other *Session) bool { return other == s }) }

// EndAll ends all sessions.
func (t *Store) EndAll() { t.endIf(func(*Session) bool { return true }) }

func (t *Store) endIf(ends func(*Session) bool) {
	var unused []*Connection
	t.mu.Lock()
	for token, s := range t.byToken {
		if ends(s) {
			unused, s.connection = append(unused, s.connection), nil
			delete(t.byToken, token)
		}
	}
	t.mu.Unlock()
	for _, c := range unused {
		c.Release()
	}
}

// Review ends the sessions that are over, and those whose account has been removed, reset or blocked, or has lost a
// credential. It stops at the first account that cannot be read, so sessions outlast the loss of a quorum.
func (t *Store) Review(ctx context.Context, accounts *account.Store) error {
	now, people := t.now(), map[string][]*Session{}
	t.endIf(func(s *Session) bool {
		if !s.over(now) {
			people[s.Name] = append(people[s.Name], s)
		}
		return s.over(now)
	})
	for name, sessions := range people {
		a, err := accounts.Read(ctx, name)
		gone := errors.Is(err, account.ErrNotFound) || errors.Is(err, account.ErrSeal)
		if err != nil && !gone {
			return err
		}
		for _, s := range sessions {
			if gone || !t.Follow(s, a) {
				t.End(s)
			}
		}
	}
	return nil
}

// Follow brings a session up to date with its account, and reports whether the account still allows it.
func (t *Store) Follow(s *Session, a *account.Account) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if a.Credentials.ChangedBy == s.ID {
		s.generation = max(s.generation, a.Credentials.Generation)
	}
	s.standing = standingOf(a)
	return a.ID == s.Account && !a.Blocked && s.generation >= a.Credentials.Generation
}

// NewCode returns a code with which the key with a fingerprint can get a certificate within [Recent]. It replaces the
// session's earlier code.
func (t *Store) NewCode(s *Session, fingerprint string) string {
	text := login.NewCode()
	c := code{sha256.Sum256([]byte(text + fingerprint)), t.now().Add(Recent)}
	t.mu.Lock()
	defer t.mu.Unlock()
	s.code = c
	return text
}

// Redeem uses a code up, and returns its session. It returns nil unless the code is valid for the fingerprint.
func (t *Store) Redeem(text, fingerprint string) *Session {
	now, hash := t.now(), sha256.Sum256([]byte(text+fingerprint))
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, s := range t.byToken {
		if s.code.hash == hash && now.Before(s.code.expires) && !s.over(now) {
			s.code = code{}
			return s
		}
	}
	return nil
}
