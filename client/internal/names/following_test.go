package names

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/lineage"
	"github.com/sealmq/sealmq/internal/org"
)

// A story is what happens to the running client "me", as steps of the form "VERB ARGUMENTS: EXPECTED RESULT". The
// Node.js client runs the same ones. Keys are letters, and times are days. At first, me, ann and bob
// are signed for their initials until day 300. A rekey is on day 1, or on last= for the newest key.
//
//	day N                      time passes
//	name NAME KEY SINCE        the nodes show one more statement; issued=, until= and ended= set its other times
//	title NAME RESOURCE SINCE  likewise
//	hide                       they withhold the last one
//	early, move                the certificate is from before the move to signed names, or from after it
//	choose, arrive             the client adds the organisation for every scope, or notes its arrival
//	add, block, accept NAME    a person pins or blocks a name, or accepts it as the owner
//	restart, forget            the client starts again, with its pins or without
//	drop notes                 it starts again with only pins.toml
//	rekey                      its own key m has the successor y
//	send NAME                  it meets an owner of "box"; owner=, reply= and asker= name whom it expects
//	former                     it looks up who has yielded "box"
//	read NAME KEYS             it acknowledges a message of a key, which comes before its predecessors
//	self                       it checks its own key before it sends
type story struct {
	*testing.T
	began     time.Time
	dir       string
	says      [][]byte
	rules     *org.Membership
	scopes    []Scope
	id        *envelope.Identity
	keys      map[byte][32]byte // the client's own
	hasRekey  bool
	directory *Directory
}

func (s *story) Now() time.Time                             { return time.Now() }
func (s *story) Identity() *envelope.Identity               { return s.id }
func (s *story) Scopes() []Scope                            { return s.scopes }
func (s *story) Membership() (*org.Membership, *errs.Error) { return s.rules, nil }

func (s *story) FetchStatements(context.Context, string, string) ([][]byte, error) {
	return s.says, nil
}

func (s *story) check(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *story) parseDay(text string) time.Time {
	days, err := strconv.ParseFloat(text, 64)
	s.check(err)
	return s.began.Add(time.Duration(days * float64(day)))
}

func (s *story) keyOf(letter byte) [32]byte { return cmp.Or(s.keys[letter], keyOf(letter)) }

func (s *story) claimOf(name, keys string) *pinstore.Claim {
	claim := &pinstore.Claim{Name: name, Key: s.keyOf(keys[0])}
	minute := uint32(s.parseDay("1").Unix() / 60)
	for i := len(keys) - 1; i > 0; i-- {
		step := lineage.Step{From: s.keyOf(keys[i]), To: s.keyOf(keys[i-1]), Minute: minute}
		claim.Lineage.Steps = append(claim.Lineage.Steps, step)
	}
	return claim
}

func (s *story) restart(remove ...string) {
	for _, name := range remove {
		s.check(os.Remove(filepath.Join(s.dir, name)))
	}
	pins := new(pinstore.Store)
	s.check(pins.Open(filepath.Join(s.dir, "pins.toml")))
	s.directory = New(s, Config{Pins: pins})
}

func (s *story) addStatement(words []string, options map[string]string) {
	st := org.Statement{Kind: org.Title, Subject: words[1], Resource: words[2], Signer: org.Signer{Key: keyOf('O')}}
	if words[0] == "name" {
		st.Kind, st.Key, st.Resource = org.Name, s.keyOf(words[2][0]), ""
	}
	st.Since, st.Issued = s.parseDay(words[3]), s.parseDay(cmp.Or(options["issued"], words[3]))
	st.Until = s.parseDay(cmp.Or(options["until"], "300"))
	s.check(st.Sign(privateKeyOf('O')))
	encoded := st.Marshal()
	if options["ended"] != "" {
		encoded = st.MarshalPast(s.parseDay(options["ended"]))
	}
	s.says = append(s.says, encoded)
}

func (s *story) send(name string, options map[string]string) string {
	claim, err := s.directory.CheckOwner(s.Context(), s.claimOf(name, name[:1]), "box")
	s.check(err)
	expectKeyOf := func(name string) *pinstore.Expected {
		if name == "" {
			return nil
		}
		return &pinstore.Expected{Name: name, Key: new(keyOf(name[0]))}
	}
	claim.Me, claim.Wanted, claim.Asker = "me", expectKeyOf(options["reply"]), expectKeyOf(options["asker"])
	if options["owner"] != "" {
		claim.Wanted = &pinstore.Expected{Name: options["owner"]}
	}
	_, _, err = s.directory.PinOwner(&claim, s.signRecord(), new(pinstore.Record))
	switch {
	case err == nil:
		return "ok"
	case !errors.As(err, new(*pinstore.OwnerChangedError)):
		return "refused"
	case strings.Contains(err.Error(), "sealmq org withdraw "+name+" box"):
		return "renew title"
	case strings.Contains(err.Error(), "sealmq org title "+name+" box"):
		return "sign title"
	}
	return "changed"
}

// signRecord returns any key record, which the pins do not keep because it is not the newest one.
func (s *story) signRecord() *envelope.KeyRecord {
	epoch, err := envelope.GenerateEpochKey(1, time.Now(), time.Now().Add(day))
	s.check(err)
	record := &envelope.KeyRecord{
		MailboxID: [16]byte{1}, Name: "box", Version: 1, NotAfter: time.Now().Add(day),
		Epochs: []envelope.EpochPublic{epoch.Public()},
	}
	_, err = record.Sign(s.id)
	s.check(err)
	return record
}

func (s *story) read(name, keys, last string) string {
	var in Inbox
	if s.hasRekey { // An identity without a lineage learns it from its mailbox.
		in.Owner = s.claimOf("me", "ym")
	}
	claim := s.claimOf(name, keys)
	if steps := claim.Lineage.Steps; last != "" {
		steps[len(steps)-1].Minute = uint32(s.parseDay(last).Unix() / 60)
	}
	j := s.directory.JudgeSender(s.Context(), claim, in, time.Now())
	if j.Trust == pinstore.TrustNew {
		s.check(s.directory.Pins.PinSender(s.Context(), &pinstore.Claim{
			Name: name, Key: claim.Key, Lineage: claim.Lineage, By: s.directory.PinAuthority(name),
		}))
	}
	return describeSender(j, s.began)
}

func (s *story) judgeSelf() string {
	if _, refused := s.directory.CheckSendingKey(s.Context(), 0); refused != nil {
		return "stops"
	} else if s.directory.CheckOwnSignature(s.Context(), nil) != nil {
		return "unsigned"
	} else if !s.directory.FindOwnExpiry().IsZero() {
		return "warns"
	}
	return "sends"
}

func (s *story) createIdentity(letter byte) {
	id, err := envelope.NewIdentity("me")
	s.check(err)
	s.id, s.keys[letter] = id, id.PublicKey()
}

func (s *story) runStep(step string) (result string) {
	words, options := strings.Fields(step), map[string]string{}
	for _, word := range words {
		name, value, _ := strings.Cut(word, "=")
		options[name] = value
	}
	var err error
	switch pins := s.directory.Pins; words[0] {
	case "day":
		time.Sleep(time.Until(s.parseDay(words[1])))
	case "name", "title":
		s.addStatement(words, options)
	case "hide":
		s.says = s.says[:len(s.says)-1]
	case "early":
		s.rules = &org.Membership{Signer: org.Signer{Key: keyOf('O')}}
	case "move":
		s.rules = &org.Membership{Signer: org.Signer{Key: keyOf('O')}, Enforced: s.began}
	case "choose":
		s.scopes = []Scope{{Names: ">", Key: keyOf('O'), Since: s.began}}
	case "arrive":
		err = pins.NoteArrival(s.Context())
	case "add":
		_, err = pins.Add(words[1], keyOf(words[1][0]), "")
	case "block":
		_, err = pins.Block(words[1])
	case "accept":
		_, err = pins.AcceptKey("box", envelope.Fingerprint(keyOf(words[1][0])))
	case "restart":
		s.restart()
	case "forget":
		s.restart("pins.toml", "pins.seen")
	case "drop":
		s.restart("pins.seen")
	case "rekey":
		s.createIdentity('y')
		s.hasRekey = true
	case "send":
		return s.send(words[1], options)
	case "former":
		name, until, err := pins.FormerOwnerOf("box")
		s.check(err)
		return fmt.Sprintf("%s until %g", name, until.Sub(s.began).Hours()/24)
	case "read":
		return s.read(words[1], words[2], options["last"])
	case "self":
		return s.judgeSelf()
	default:
		s.Fatalf("there is no step %q", step)
	}
	s.check(err)
	return ""
}

func TestRunningClientFollowsTheOrganisation(t *testing.T) {
	var stories map[string][]string
	text, err := os.ReadFile("testdata/following.json")
	if err != nil || json.Unmarshal(text, &stories) != nil || len(stories) == 0 {
		t.Fatalf("no vectors: %v", err)
	}
	for name, steps := range stories {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &story{T: t, began: time.Now(), dir: t.TempDir(), keys: map[byte][32]byte{}}
				s.createIdentity('m')
				s.restart()
				opening := []string{"move", "name me m 0", "name ann a 0", "name bob b 0"}
				for _, step := range append(opening, steps...) {
					step, want, _ := strings.Cut(step, ": ")
					if got := s.runStep(step); got != want {
						t.Fatalf("%s: got %q, want %q", step, got, want)
					}
				}
			})
		})
	}
}
