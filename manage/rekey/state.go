package rekey

import (
	"errors"
	"maps"
	"time"

	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/credentials"
)

// State is what an identity's own files say about a change of its key. Every command reads it with [ReadState].
//
// A later key is saved before anything uses it, and stays where it is until the change is complete. The files cannot
// tell how far the change has come, because another copy of them may have continued it. So a later key always counts as
// possibly in use: a further key succeeds it, and takes its mailboxes.
type State struct {
	Present  *envelope.Identity
	Prepared *envelope.Identity // the key that running programs follow after a switch; may be nil
	Next     *envelope.Identity // the key of an unfinished rekey in one step; may be nil
}

// ReadState opens the present and the later keys in credentials. They must have no passphrase.
func ReadState(parts credentials.Files) (s State, err error) {
	if s.Present, err = openKey(parts, credentials.Identity); err != nil {
		return s, err
	}
	if part := credentials.PreparedKey(s.Present.PublicKey()); parts[part] != nil {
		if s.Prepared, err = openKey(parts, part); err != nil {
			return s, err
		}
	}
	if len(parts[credentials.NextIdentity]) > 0 { // A crash can leave it empty, before anything has used the key.
		s.Next, err = openKey(parts, credentials.NextIdentity)
	}
	return s, err
}

// FindLaterKey returns the part and the public key of the last key that is to succeed the present one. Unlike
// [ReadState], it needs no passphrase.
func FindLaterKey(parts credentials.Files) (part string, key [32]byte, found bool) {
	_, present, _, _ := envelope.PublicIdentity(parts[credentials.Identity])
	for _, part := range []string{credentials.NextIdentity, credentials.PreparedKey(present)} {
		if len(parts[part]) > 0 {
			_, key, _, _ = envelope.PublicIdentity(parts[part])
			return part, key, true
		}
	}
	return "", key, false
}

// openKey opens the key in a part, with the lineage if that is the key's. An interrupted rekey of a directory can leave
// the lineage of the next key.
func openKey(parts credentials.Files, part string) (*envelope.Identity, error) {
	id, err := envelope.ParseIdentity(parts[part])
	if err != nil || parts[credentials.Lineage] == nil {
		return id, err
	}
	if err := id.UnmarshalFormer(parts[credentials.Lineage]); !errors.Is(err, envelope.ErrIdentityMismatch) {
		return id, err
	}
	return id, nil
}

// listBefore returns the later keys that come between the present one and a new key, which may be one of them.
func (s State) listBefore(next *envelope.Identity) (between []*envelope.Identity) {
	for _, id := range []*envelope.Identity{s.Prepared, s.Next} {
		if id == next {
			break
		}
		if id != nil {
			between = append(between, id)
		}
	}
	return between
}

// Supersede puts a new key into credentials at once, as the successor of all their keys, and returns it. The mailboxes
// are left to [client.Client.ReclaimMailboxes]. Each step has the present time, because a thief may have dated those
// that the cluster shows.
func (s State) Supersede(parts credentials.Files) (*envelope.Identity, error) {
	next, err := envelope.NewIdentity(s.Present.Name())
	if err != nil {
		return nil, err
	}
	former := s.Present
	for _, id := range append(s.listBefore(next), next) {
		if id.Lineage() == nil {
			if err := id.Succeed(former, time.Now()); err != nil {
				return nil, err
			}
		}
		former = id
	}
	return next, promoteKey(parts, next)
}

// promoteKey makes next the identity key in credentials. All other keys stay as former ones, for earlier backups and
// exports.
func promoteKey(parts credentials.Files, next *envelope.Identity) error {
	lineage, err := next.MarshalFormer()
	if err != nil {
		return err
	}
	for part, content := range maps.Clone(parts) {
		if _, key, _, err := envelope.PublicIdentity(content); credentials.IsIdentityKey(part) && err == nil {
			delete(parts, part)
			if key != next.PublicKey() {
				parts[credentials.FormerKey(key)] = content
			}
		}
	}
	parts[credentials.Identity], parts[credentials.Lineage] = next.Marshal(), lineage
	return nil
}
