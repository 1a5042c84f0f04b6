package ca

import (
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
)

// A block may stay for good after the theft of a certificate, and must not get a key revoked in a routine rekey. The
// signing of a rekey therefore leaves a note with a time for each replaced key. Only a block after that time revokes
// the key. The note needs no knowledge of the blocks, so it can be written offline, and version 0.5.0 obeys it too.

// recoveryPeriod is how long after the first new TLS key under a block a rekey counts as part of the same recovery.
const recoveryPeriod = 30 * 24 * time.Hour

// Rekey is a change of a name's identity key that is about to be signed.
type Rekey struct {
	Name string
	Next [32]byte
	// Routine says that no existing block is to revoke the former keys. Otherwise that holds only for the blocks that
	// are older than the recovery period, counted from their first new TLS key.
	Routine bool
	// Certified has times at which the name got a certificate, for a directory that lacks the CAs.
	Certified []time.Time
}

// routineFileOf returns the path of the note that says up to which time blocks do not revoke a replaced key of a name.
func (o *Organisation) routineFileOf(name string, key [32]byte) string {
	return filepath.Join(o.dir, "signed", "routine", fmt.Sprintf("%s.%x", name, key[:8]))
}

// NoteRekey notes which blocks are left from earlier, and must not get the keys revoked that a rekey replaces. Call it
// before the next key is signed.
func (o *Organisation) NoteRekey(k Rekey) error {
	signed, err := o.Name(k.Name)
	if signed == nil || signed.Key == k.Next {
		return err
	}
	through := time.Now()
	if !k.Routine {
		through = findLastRecovery(append(OpenRegister(o.dir).listKeyDates(k.Name), k.Certified...), through)
	}
	history, err := o.History()
	if err != nil {
		return err
	}
	noted, err := o.listNotedKeys(k.Name)
	if err != nil {
		return err
	}
	// Between the signed key and the next, there may be keys from rekeys that were never signed.
	skipped := slices.DeleteFunc(noted, func(key [32]byte) bool {
		return key == k.Next || slices.ContainsFunc(history, func(s *org.Statement) bool { return s.Key == key })
	})
	for _, key := range append(skipped, signed.Key) {
		path := o.routineFileOf(k.Name, key)
		if !through.After(readNote(path)) {
			continue
		}
		if err := ignoreReadOnly(writeNote(path, through)); err != nil {
			return err
		}
	}
	return nil
}

// findLastRecovery returns the newest date of a TLS key whose recovery period had ended at a time, or zero.
func findLastRecovery(keyDates []time.Time, at time.Time) (last time.Time) {
	for _, date := range keyDates {
		if at.Sub(date) > recoveryPeriod && date.After(last) {
			last = date
		}
	}
	return last
}

// listKeyDates returns when each TLS key of a service got its first certificate.
func (r *Register) listKeyDates(name string) (dates []time.Time) {
	for _, c := range r.Of(name) {
		if r.Doubt(c) == "" {
			dates = append(dates, c.findFirstIssued(r.ca))
		}
	}
	return dates
}

// wasLeftOver reports whether the first key that a name had signed after a block came from a rekey after the recovery
// period. It stands in for the notes, which recovery kits lack, as do statements that were signed without the CAs. It
// goes by the date of that signature, so its answer does not change with time.
func (r *Register) wasLeftOver(block time.Time, present *org.Statement, signer *Organisation) bool {
	first := present
	history, _ := signer.History() // The caller reports a damaged history.
	for _, s := range history {
		if s.Subject == present.Subject && !s.Since.Before(block) && s.Since.Before(first.Since) {
			first = s
		}
	}
	isReplacement := slices.ContainsFunc(r.Of(present.Subject), func(c *Certificate) bool {
		return pki.ReplacementOf(c.X509()).Key == first.Key
	})
	return !isReplacement && !findLastRecovery(r.listKeyDates(present.Subject), first.Since).Before(block)
}
