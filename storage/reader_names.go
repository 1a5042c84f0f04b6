package storage

import (
	"slices"

	"github.com/cockroachdb/pebble/v2"
)

// Index is a list of mailboxes in the order of their names.
type Index struct {
	table byte
	of    []byte
}

// AllNames has every mailbox.
func AllNames() Index { return Index{table: tableName} }

// OwnedBy has the mailboxes of an owner.
func OwnedBy(principal string) Index { return OwnedByHash(Hash16(principal)) }

// OwnedByHash is [OwnedBy] for the [Hash16] of a principal.
func OwnedByHash(owner [16]byte) Index { return Index{tableOwner, owner[:]} }

// SignedBy has the mailboxes whose key record names an identity key.
func SignedBy(identity [32]byte) Index { return Index{tableIdentity, identity[:]} }

// Names goes through an index as it was when [Reader.Names] was called. A name costs far less than its mailbox.
type Names struct {
	rows   Reader
	prefix key
	iter   *pebble.Iterator
}

// Names opens an index. Begin with Seek, and end with Close.
func (r Reader) Names(in Index) (*Names, error) {
	prefix := r.key(nil, in.table).bytes(in.of)
	iter, err := r.state.NewIter(&pebble.IterOptions{LowerBound: prefix, UpperBound: after(prefix)})
	return &Names{r, prefix, iter}, err
}

// Seek goes to the first name that is not before from, and returns it. It returns "" at the end and after an error.
func (n *Names) Seek(from string) string {
	return n.name(n.iter.Error() == nil && n.iter.SeekGE(newKeyCopy(n.prefix).str(from)))
}

// Next is Seek for the next name.
func (n *Names) Next() string { return n.name(n.iter.Next()) }

func (n *Names) name(found bool) string {
	if !found {
		return ""
	}
	return string(n.iter.Key()[len(n.prefix):])
}

// Mailbox reads the mailbox of the present name. It returns [ErrNotFound] if that was deleted meanwhile.
func (n *Names) Mailbox() (Mailbox, error) {
	row, err := n.iter.ValueAndErr()
	if err != nil {
		return Mailbox{}, err
	}
	number, err := decodeNumber(row)
	if err != nil {
		return Mailbox{}, err
	}
	return n.rows.Mailbox(number)
}

// Close returns the error that made names end early, if there was one.
func (n *Names) Close() error { return n.iter.Close() }

// Owners counts the mailboxes of each owner (see [Hash16]).
func (r Reader) Owners() (map[[16]byte]int, error) {
	owners, table := map[[16]byte]int{}, r.key(nil, tableOwner)
	return owners, r.scan(table, after(table), func(k, _ []byte) error {
		if len(k) < len(table)+16 {
			return damaged("owner", errValue)
		}
		owners[[16]byte(k[len(table):])]++
		return nil
	})
}

// Unused reports whether no mailbox has any of these names or ids. For many, that takes a fraction of the time that
// looking for each one does, which opens every recent file of the store anew.
func (r Reader) Unused(names []string, ids [][16]byte) (unused bool, err error) {
	keys := make([]key, 0, len(names)+len(ids))
	for _, name := range names {
		keys = append(keys, r.key(nil, tableName).str(name))
	}
	for _, id := range ids {
		keys = append(keys, r.key(nil, tableID).bytes(id[:]))
	}
	slices.SortFunc(keys, slices.Compare)
	iter, err := r.state.NewIter(nil)
	if err != nil {
		return false, err
	}
	used := slices.ContainsFunc(keys, func(k key) bool { return iter.SeekPrefixGE(k) || iter.Error() != nil })
	return !used, closeAfter(iter, iter.Error())
}
