package outbox

import (
	"bytes"
	"errors"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/lineage"
	"github.com/sealmq/sealmq/manage/fail"
)

// The table outbox_keys has a data key for each identity key that has relayed. The newest one encrypts. A relay wraps
// all that it can open to its own identity key, so a former key or service is needed only once, and opens no later
// dump.

// dataKeys are the data keys of a term.
type dataKeys struct {
	identityKey [32]byte // of the relay when the term began
	newest      int32
	byID        map[int32]*envelope.DataKey // those that the relay can open
}

// A storedKey is a row of outbox_keys.
type storedKey struct {
	ID                   int32
	Service              string
	IdentityKey, Lineage []byte // of the relay that has created the key
	WrappedTo, Wrapped   []byte
}

// errOutdatedKey keeps a relay from taking the rows of a newer identity key for unreadable.
var errOutdatedKey = &fail.Error{
	Code: "outdated_credentials", Message: "another relay has used a newer identity key than these credentials have",
	Hint: "deploy the service's present credentials file. If that is lost, give the service a new identity key",
}

func (t transaction) listKeys() ([]storedKey, error) {
	return pgx.CollectRows(t.query(`SELECT id, service, identity_key, lineage, wrapped_to, wrapped
		FROM {schema}.outbox_keys ORDER BY id`), pgx.RowToStructByPos[storedKey])
}

func (r *Relay) unwrapKey(k storedKey) (*envelope.DataKey, error) {
	wrapped := client.WrappedKey{Sealed: k.Wrapped}
	copy(wrapped.To[:], k.WrappedTo)
	return r.client.UnwrapDataKey(wrapped, r.FormerCredentials...)
}

// findSuccessor returns the service's newest data key if a later identity key than own has created it, or else nil.
func findSuccessor(stored []storedKey, service string, own [32]byte) *storedKey {
	ofService := slices.DeleteFunc(slices.Clone(stored), func(k storedKey) bool { return k.Service != service })
	isOwn := func(k storedKey) bool { return bytes.Equal(k.IdentityKey, own[:]) }
	if len(ofService) == 0 || isOwn(ofService[len(ofService)-1]) {
		return nil
	}
	newest := &ofService[len(ofService)-1]
	var maker [32]byte
	copy(maker[:], newest.IdentityKey)
	// A key that replaces a lost one has no lineage.
	if l, _ := lineage.Verify(newest.Lineage, maker); l.Since(own) == nil && !slices.ContainsFunc(ofService, isOwn) {
		return nil
	}
	return newest
}

// checkCredentials fails if the relay lacks the service's present identity key. It may have it as a prepared one.
func (r *Relay) checkCredentials(tx transaction) error {
	stored, err := tx.listKeys()
	if later := findSuccessor(stored, r.client.Principal(), r.client.IdentityKey()); later != nil {
		if _, err := r.unwrapKey(*later); err != nil {
			return errOutdatedKey
		}
	}
	return err
}

// loadKeys opens the data keys, and creates one unless the newest is the relay's own. The caller has locked the state.
func (r *Relay) loadKeys(tx transaction) (*dataKeys, error) {
	stored, err := tx.listKeys()
	if err != nil {
		return nil, err
	}
	keys := &dataKeys{identityKey: r.client.IdentityKey(), byID: map[int32]*envelope.DataKey{}}
	own := keys.identityKey[:]
	// Such a relay is about to switch to its prepared key. It must not hand anything back to the former one.
	isBehind := findSuccessor(stored, r.client.Principal(), keys.identityKey) != nil
	var newest storedKey
	for _, newest = range stored {
		key, err := r.unwrapKey(newest)
		if err != nil {
			if !errors.Is(err, client.CodeNotFound) {
				r.Log.Warn("a data key of the kept rows cannot be opened", "error", fail.Explain(err).Message)
			}
			continue
		}
		keys.byID[newest.ID] = key
		if !isBehind && !bytes.Equal(newest.WrappedTo, own) {
			if err := r.rewrapKey(tx, newest.ID, key); err != nil {
				return nil, err
			}
		}
	}
	keys.newest = newest.ID
	if keys.byID[newest.ID] != nil && (isBehind || bytes.Equal(newest.IdentityKey, own)) {
		return keys, nil
	}
	keys.newest++
	keys.byID[keys.newest] = envelope.NewDataKey()
	return keys, r.storeKey(tx, keys.newest, keys.byID[keys.newest])
}

func (r *Relay) storeKey(tx transaction, id int32, key *envelope.DataKey) error {
	w, err := r.client.WrapDataKey(key)
	if err != nil {
		return err
	}
	stored, err := tx.exec(`INSERT INTO {schema}.outbox_keys (id, service, identity_key, lineage, wrapped_to, wrapped)
		VALUES ($1, $2, $3, $4, $3, $5)`, id, r.client.Principal(), w.To[:], w.Lineage, w.Sealed)
	if err == nil && stored == 0 {
		return &fail.Error{Code: "not_inserted", Message: "outbox_keys takes no new key", Hint: errNotDeleted.Hint}
	}
	return err
}

func (r *Relay) rewrapKey(tx transaction, id int32, key *envelope.DataKey) error {
	w, err := r.client.WrapDataKey(key)
	if err != nil {
		return err
	}
	updated, err := tx.exec(`UPDATE {schema}.outbox_keys SET wrapped_to = $2, wrapped = $3 WHERE id = $1`,
		id, w.To[:], w.Sealed)
	if err == nil && updated == 0 {
		return errNotUpdated
	}
	return err
}

// openKeysSQL selects the IDs of the data keys that the last relay could open.
const openKeysSQL = `SELECT id FROM {schema}.outbox_keys
	WHERE wrapped_to = (SELECT wrapped_to FROM {schema}.outbox_keys ORDER BY id DESC LIMIT 1)`
