// Package witness judges what one client does while a node lies to it. It knows what every identity meant to do, and it
// has all their keys.
package witness

import (
	"fmt"
	"maps"
	"strings"
	"sync"

	"github.com/sealmq/sealmq/client/internal/keystore"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

// Property is a promise that must hold whatever a node says.
type Property string

// The properties.
const (
	Secrecy      Property = "secrecy"      // only the intended owner can open what was sent
	Authenticity Property = "authenticity" // whatever opens has its true sender, mailbox and body
	Settings     Property = "settings"     // the owner's settings never become weaker
	Copies       Property = "copies"       // a publish reports the copies that it leaves, whatever a listing says
)

// Witness watches one client, the subject. Every mailbox rightly belongs to the identity that its name begins with.
type Witness struct {
	subject string
	report  func(error)

	mu         sync.Mutex
	identities []*envelope.Identity // impostors too
	genuine    map[string]*envelope.Identity
	names      map[[16]byte]string // of the mailboxes that were created with keys
	rings      []ownedRing
	sessions   map[[16]byte]*session
	letters    map[string]Letter // by the beginning of the body
	choices    map[string]Choices
	loosest    map[string]Choices // has each extension and consent that was ever chosen
	replaced   map[string]bool    // see NoteChange
	forgetful  bool
	checks     map[Property]int
}

type ownedRing struct {
	*keystore.Ring
	owner *envelope.Identity
}

// New returns a witness that calls report with each violation. The first identity with a name is the genuine one.
func New(subject string, identities []*envelope.Identity, report func(error)) *Witness {
	w := &Witness{subject: subject, report: report, identities: identities, genuine: map[string]*envelope.Identity{},
		names: map[[16]byte]string{}, sessions: map[[16]byte]*session{}, letters: map[string]Letter{},
		choices: map[string]Choices{}, loosest: map[string]Choices{}, replaced: map[string]bool{},
		checks: map[Property]int{}}
	for _, id := range identities {
		if w.genuine[id.Name()] == nil {
			w.genuine[id.Name()] = id
		}
	}
	return w
}

// CountChecks returns how often each property was checked since the last call.
func (w *Witness) CountChecks() map[Property]int {
	w.mu.Lock()
	defer w.mu.Unlock()
	defer clear(w.checks)
	return maps.Clone(w.checks)
}

func (w *Witness) require(p Property, holds bool, format string, args ...any) {
	w.checks[p]++
	if !holds {
		w.report(fmt.Errorf("%s: %s", p, fmt.Sprintf(format, args...)))
	}
}

func (w *Witness) ownerOf(mailbox string) *envelope.Identity {
	name, _, _ := strings.Cut(mailbox, ".")
	return w.genuine[name]
}

// Observe learns the keys of new mailboxes from a request, and judges it if it is the subject's.
func (w *Witness) Observe(identity string, request wire.Message) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if m, ok := request.(*wire.MailboxEnsure); ok {
		for _, item := range m.Items {
			if len(item.Record) > 0 {
				w.names[item.ID] = item.Name
			}
			if ring, ok := w.openRing(item.ID, item.Keyring); ok {
				w.rings = append(w.rings, ring)
			}
		}
	}
	if identity == w.subject {
		w.judgeSends(request)
		w.judgeSettings(request)
	}
}

func (w *Witness) openRing(mailbox [16]byte, sealed []byte) (ownedRing, bool) {
	for _, id := range w.identities {
		if opened, err := id.OpenKeyring(mailbox, sealed); err == nil {
			ring, err := keystore.ParseRing(opened)
			return ownedRing{ring, id}, err == nil
		}
	}
	return ownedRing{}, false
}
