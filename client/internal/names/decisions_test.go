package names

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/pinstore"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/lineage"
	"github.com/sealmq/sealmq/internal/org"
)

// A vector describes the name "shop" as a sender, and as the owner of "box". The Node.js client runs the same ones.
// Keys are letters, and times are days from now. The move to signed names was 20 days ago, unless Early is set.
type vector struct {
	Says                               []string // Each is "KEY or RESOURCE, since, until", and perhaps "ended".
	Keys                               string   // The claimed key comes before its predecessors.
	Pin                                string
	Blocked, KnownOnly, Early, Foreign bool
	Sender, Owner                      string // These are the expected decisions.
}

const day = 24 * time.Hour

func privateKeyOf(letter byte) ed25519.PrivateKey {
	return ed25519.NewKeyFromSeed(bytes.Repeat([]byte{letter}, ed25519.SeedSize))
}

func keyOf(letter byte) [32]byte { return [32]byte(privateKeyOf(letter)[ed25519.SeedSize:]) }

type vectorHost struct {
	vector
	now time.Time
	id  *envelope.Identity
}

func (h vectorHost) Now() time.Time               { return h.now }
func (h vectorHost) Identity() *envelope.Identity { return h.id }
func (vectorHost) Scopes() []Scope                { return nil }

func (h vectorHost) Membership() (*org.Membership, *errs.Error) {
	m := &org.Membership{Signer: org.Signer{Key: keyOf('O')}}
	if !h.Early {
		m.Enforced = h.now.Add(-20 * day)
	}
	return m, nil
}

func (h vectorHost) FetchStatements(context.Context, string, string) (all [][]byte, err error) {
	signer := byte('O')
	if h.Foreign {
		signer = 'F'
	}
	inDays := func(n int) time.Time { return h.now.AddDate(0, 0, n) }
	for _, text := range h.Says {
		s := org.Statement{Kind: org.Title, Subject: "shop", Signer: org.Signer{Key: keyOf(signer)}}
		var since, until, ended int
		_, _ = fmt.Sscan(text, &s.Resource, &since, &until, &ended)
		s.Since, s.Issued, s.Until = inDays(since), inDays(since), inDays(until)
		if len(s.Resource) == 1 {
			s.Kind, s.Key, s.Resource = org.Name, keyOf(s.Resource[0]), ""
		}
		if err := s.Sign(privateKeyOf(signer)); err != nil {
			return nil, err
		}
		if ended != 0 {
			all = append(all, s.MarshalPast(inDays(ended)))
		} else {
			all = append(all, s.Marshal())
		}
	}
	return all, nil
}

func (v vector) openPins(t *testing.T) *pinstore.Store {
	pins := new(pinstore.Store)
	err := pins.Open("")
	if err == nil && v.Pin != "" {
		_, err = pins.Add("shop", keyOf(v.Pin[0]), "")
	}
	if err == nil && v.Blocked {
		_, err = pins.Block("shop")
	}
	if err != nil {
		t.Fatal(err)
	}
	return pins
}

func describeSender(j Judgement, now time.Time) string {
	switch {
	case j.Refused != nil && errors.Is(j.Refused, pinstore.ErrBeforeMove):
		return "waits"
	case j.Refused != nil:
		return "refused"
	case j.Until.IsZero():
		return j.Trust
	}
	return fmt.Sprintf("%s until %g", j.Trust, math.Round(j.Until.Sub(now).Hours()/2.4)/10)
}

func describeOwner(err error) string {
	switch {
	case err == nil:
		return "ok"
	case errors.Is(err, pinstore.ErrLapsed):
		return "lapsed"
	case errors.Is(err, pinstore.ErrUnsigned):
		return "unsigned"
	}
	return err.Error()
}

func TestDecisionVectors(t *testing.T) {
	var vectors map[string]vector
	text, err := os.ReadFile("testdata/decisions.json")
	if err != nil || json.Unmarshal(text, &vectors) != nil || len(vectors) == 0 {
		t.Fatalf("no vectors: %v", err)
	}
	id, err := envelope.NewIdentity("billing")
	if err != nil {
		t.Fatal(err)
	}
	now := time.Now().UTC().Truncate(time.Second)
	for name, v := range vectors {
		d := New(vectorHost{v, now, id}, Config{Pins: v.openPins(t), KnownOnly: v.KnownOnly})
		claim := &pinstore.Claim{Name: "shop", Key: keyOf(v.Keys[0])}
		for i := len(v.Keys) - 1; i > 0; i-- {
			step := lineage.Step{From: keyOf(v.Keys[i]), To: keyOf(v.Keys[i-1])}
			claim.Lineage.Steps = append(claim.Lineage.Steps, step)
		}
		if got := describeSender(d.JudgeSender(t.Context(), claim, Inbox{}, now), now); got != v.Sender {
			t.Errorf("%s: the sender is %q, want %q", name, got, v.Sender)
		}
		if _, err := d.CheckOwner(t.Context(), claim, "box"); describeOwner(err) != v.Owner {
			t.Errorf("%s: the owner is %q, want %q", name, describeOwner(err), v.Owner)
		}
	}
}
