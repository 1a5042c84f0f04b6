package keystore

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

// Choices is a keyring's note of the owner's security choices. It follows the mailbox name in the name field, which
// older programs preserve and do not interpret.
type Choices struct {
	// Place and Withheld describe the copy in one key store, and are never taken from another copy.
	Place    uint8  // a value of wire.SettingKeys
	Withheld uint32 // keys up to this epoch are not uploaded

	Policy     envelope.Policy // without PolicySealed
	Extension  Choice          // a value of wire.SettingKeysLast
	Receipts   Choice          // 1 for receipts=signed
	TTL        Choice          // in minutes, or 0 for a TTL that needs no signature
	LongestTTL uint64          // the longest that the owner had signed when it chose TTL, in minutes
}

// Choice is the value that the owner has last given to a setting. A lower value is stricter.
type Choice struct {
	Value uint64
	At    uint64 // unix ms, or 0 if nothing is noted
}

// NotedPolicies are the policies that a mailbox may have or lack.
const NotedPolicies = envelope.PolicySigned | envelope.PolicyPadded

const (
	noteMark      = " choices="
	maxChoiceTime = 1<<48 - 1
	maxNotedName  = 160
)

// IsOff reports whether the owner has turned the setting off.
func (c Choice) IsOff() bool { return c.At != 0 && c.Value == 0 }

// Next returns a choice that overrides c, even if a wrong clock has dated one of them.
func (c Choice) Next(value uint64, now time.Time) Choice {
	return Choice{value, min(max(c.At+1, uint64(max(now.UnixMilli(), 0))), maxChoiceTime)}
}

// laterChoice returns the more recent of two choices, or the stricter one if they have the same time.
func laterChoice(a, b Choice) Choice {
	if b.At > a.At || b.At == a.At && b.Value < a.Value {
		return b
	}
	return a
}

// With returns c with the later choices and the policies of another copy of the keyring.
func (c Choices) With(other Choices) Choices {
	c.Policy |= other.Policy
	c.Extension = laterChoice(c.Extension, other.Extension)
	c.Receipts = laterChoice(c.Receipts, other.Receipts)
	c.TTL = laterChoice(c.TTL, other.TTL)
	c.LongestTTL = max(c.LongestTTL, other.LongestTTL)
	return c
}

// Shared returns the choices that all copies of a keyring have in common.
func (c Choices) Shared() Choices { return Choices{}.With(c) }

// Noted returns the choices of a keyring, which may be nil.
func (k *Ring) Noted() Choices {
	if k == nil {
		return Choices{}
	}
	return k.Choices
}

// IsFor reports whether the keyring was made for a mailbox with this name.
func (k *Ring) IsFor(name string) bool { return shortName(k.Name) == shortName(name) }

// isEmpty reports whether the keyring has nothing that is worth storing.
func (k *Ring) isEmpty() bool {
	return len(k.Keys) == 0 && k.Choices.Place != wire.KeysLocal && k.Choices.Shared() == Choices{}
}

// shortName returns a name that leaves room for the note.
func shortName(name string) string {
	if len(name) <= maxNotedName {
		return name
	}
	sum := sha256.Sum256([]byte(name))
	return fmt.Sprintf("%s~%x", name[:maxNotedName-33], sum[:16])
}

// formatNameField returns the name field of a keyring file: the mailbox's name, followed by the choices if there are
// any.
func formatNameField(name string, c Choices) string {
	if c == (Choices{}) {
		return name
	}
	return fmt.Sprintf("%s%s%d,%d,%d,%d,%d,%d,%d,%d,%d,%d", shortName(name), noteMark, c.Place, c.Withheld, c.Policy,
		c.Extension.Value, c.Extension.At, c.Receipts.Value, c.Receipts.At, c.TTL.Value, c.TTL.At, c.LongestTTL)
}

var errBadNote = errors.New("the note of the owner's choices is malformed")

// parseNameField reverses formatNameField.
func parseNameField(field string) (name string, c Choices, err error) {
	name, note, found := strings.Cut(field, noteMark)
	if !found {
		return name, c, nil
	}
	const maxTTL = uint64(envelope.MaxLife / time.Minute)
	limits := [...]uint64{
		wire.KeysLocal, math.MaxUint32, uint64(NotedPolicies), wire.KeysLastYear, maxChoiceTime, 1, maxChoiceTime,
		maxTTL, maxChoiceTime, maxTTL,
	}
	words := strings.Split(note, ",")
	if len(words) < len(limits) {
		return "", c, errBadNote
	}
	var n [len(limits)]uint64
	for i, limit := range limits {
		if n[i], err = strconv.ParseUint(words[i], 10, 64); err != nil || n[i] > limit {
			return "", c, errBadNote
		}
	}
	return name, Choices{
		Place: uint8(n[0]), Withheld: uint32(n[1]), Policy: envelope.Policy(n[2]) & NotedPolicies,
		Extension: Choice{n[3], n[4]}, Receipts: Choice{n[5], n[6]}, TTL: Choice{n[7], n[8]}, LongestTTL: n[9],
	}, nil
}
