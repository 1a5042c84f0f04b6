package ca

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/lineage"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/files"
)

// Stored messages can be from a key that the organisation has never signed, and that must not send again. Such a key
// gets an ordinary signed name that has expired already. Its signed dates alone keep it from doing anything else, so a
// node gains nothing by showing or hiding it:
//
//   - Until has passed, so the name covers no later message, and owns no mailbox.
//   - Since precedes that of every other key, so the name replaces none. All such names have the same Since, because a
//     later one would end the messages of the others.
//   - Issued is as early as a statement allows. Nodes keep the latest statement about a key, so they prefer any that is
//     still valid.

// isForEarlierMail reports whether a key was signed only for the messages that it had stored before.
func isForEarlierMail(name *org.Statement) bool { return name.Since.Equal(org.UnknownSince) }

// EarlierKey is an identity key of a service whose messages count if they were stored by a time.
type EarlierKey struct {
	Name  string
	Key   [32]byte
	Until time.Time
}

// ListFormerKeys returns the keys that the identity in some credentials has replaced, each until the end of its
// overlap. It returns none if a passphrase protects the identity.
func ListFormerKeys(parts credentials.Files) (keys []EarlierKey) {
	id, err := envelope.ParseIdentity(parts[credentials.Identity])
	if err != nil || id.UnmarshalFormer(parts[credentials.Lineage]) != nil {
		return nil
	}
	l, _ := lineage.Verify(id.Lineage(), id.PublicKey())
	for i, step := range l.Steps {
		replaced := time.Unix(int64(lineage.Replaced(l.Steps[i:]))*60, 0)
		keys = append(keys, EarlierKey{id.Name(), step.From, replaced.Add(org.Overlap)})
	}
	return keys
}

// FindEarlierKeys returns the keys that may have stored messages and do not send any more, as far as this machine has
// them: those that a person has confirmed, the replaced keys of the identities in the tree, and the keys of services
// that have left. It omits withdrawn names.
func (o *Organisation) FindEarlierKeys(certificates *Register) (keys []EarlierKey, err error) {
	if keys, err = o.ListConfirmedKeys(); err != nil {
		return nil, err
	}
	now := time.Now()
	for _, c := range certificates.All() {
		if c.Name.Role != pki.Service {
			continue
		}
		keys = append(keys, listLocalFormerKeys(c)...)
		if key := findLocalKey(c); key != [32]byte{} && !o.isActive(c) {
			keys = append(keys, EarlierKey{c.Name.ID, key, now})
		}
	}
	names, err := o.readStatements(signedNames)
	for _, s := range names {
		if o.HasLeft(s.Subject, certificates) {
			keys = append(keys, EarlierKey{s.Subject, s.Key, now})
		}
	}
	return slices.DeleteFunc(keys, func(k EarlierKey) bool { return o.WasWithdrawn(k.Name) }), err
}

// ListConfirmedKeys returns the keys of the history that were signed only for their earlier messages.
func (o *Organisation) ListConfirmedKeys() (keys []EarlierKey, err error) {
	history, err := o.History()
	for _, s := range history {
		if isForEarlierMail(s) {
			keys = append(keys, EarlierKey{s.Subject, s.Key, s.Until})
		}
	}
	return keys, err
}

// SignEarlier signs a key for the messages that it has stored so far, or by k.Until if that is earlier. It keeps the
// statement in the history, unless a valid one for the key is here. It does not sign the same twice.
func (o *Organisation) SignEarlier(k EarlierKey) (*org.Statement, error) {
	if err := errors.Join(pki.CheckID(k.Name), envelope.CheckIdentity(k.Name, k.Key)); err != nil {
		return nil, err
	}
	now := time.Now()
	s := &org.Statement{Kind: org.Name, Subject: k.Name, Key: k.Key, Since: org.UnknownSince}
	s.Until = slices.MinFunc([]time.Time{k.Until, now}, time.Time.Compare).Truncate(time.Millisecond)
	s.Issued = s.Until.Add(-org.MaxLifetime)
	known, err := o.findLastingStatement(s)
	switch {
	case err != nil:
		return nil, err
	case known == nil:
	case known.ValidAt(now):
		s.Since = known.Since
		return s, o.signStatement(s)
	case !known.Until.Before(s.Until):
		return known, nil
	default: // It extends an expired statement, which nodes must replace.
		s.Since = known.Since
		s.Issued = slices.MaxFunc([]time.Time{s.Issued, known.Issued.Add(time.Millisecond)}, time.Time.Compare)
	}
	if err := o.signStatement(s); err != nil {
		return nil, err
	}
	return s, o.archiveName(s)
}

// findLastingStatement returns the statement of the register or the history that signs the same name and key for
// longest, or nil.
func (o *Organisation) findLastingStatement(like *org.Statement) (lasting *org.Statement, _ error) {
	for _, path := range []string{o.statementFileOf(like), o.historyFileOf(like)} {
		switch s, err := o.readStatement(path); {
		case errors.Is(err, fs.ErrNotExist):
		case err != nil:
			return nil, err
		case s.SaysSame(like) && (lasting == nil || s.Until.After(lasting.Until)):
			lasting = s
		}
	}
	return lasting, nil
}

// FindCoveredUntil returns by when a message must have been stored for a statement from [Organisation.SignEarlier] to
// count. That is at most a day after the organisation signed the name's next key.
func (o *Organisation) FindCoveredUntil(earlier *org.Statement) (time.Time, error) {
	all, err := o.History()
	if err != nil {
		return time.Time{}, err
	}
	present, err := o.Name(earlier.Subject)
	if present != nil {
		all = append(all, present)
	}
	verdict := org.Judge(append(all, earlier), earlier.Subject, [][32]byte{earlier.Key}, time.Now())
	if verdict.Signed != nil {
		return verdict.Signed.Until, err
	}
	return verdict.Until, err
}

// HasLeft reports whether a service has certificates here, and none of them works or will be renewed.
func (o *Organisation) HasLeft(name string, certificates *Register) bool {
	known := certificates.Of(name)
	return len(known) > 0 && !slices.ContainsFunc(known, o.isActive)
}

// isActive reports whether a certificate is neither blocked nor retired, and has not ended as a temporary one.
func (o *Organisation) isActive(c *Certificate) bool {
	return isRenewable(c) && (time.Now().Before(c.Until) || o.isInUse(c))
}

// listLocalFormerKeys returns the keys that the identity beside a certificate on this machine has replaced.
func listLocalFormerKeys(c *Certificate) []EarlierKey {
	if findLocalKey(c) == [32]byte{} {
		return nil
	}
	parts := credentials.Files{}
	for _, name := range []string{credentials.Identity, credentials.Lineage} {
		parts[name], _ = files.ReadFile(filepath.Join(filepath.Dir(c.Files[0]), name))
	}
	defer clear(parts[credentials.Identity])
	return ListFormerKeys(parts)
}

// findLocalKey returns the public key of the identity beside a certificate on this machine, or zero.
func findLocalKey(c *Certificate) [32]byte {
	if len(c.Files) == 0 {
		return [32]byte{}
	}
	return identityKeyIn(filepath.Dir(c.Files[0]), c.Name.ID)
}
