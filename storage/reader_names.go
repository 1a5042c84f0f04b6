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

// AllNames returns the index of all mailboxes.
func AllNames() Index { return Index{table: tableName} }

// OwnedBy returns the index of an owner's mailboxes.
func OwnedBy(principal string) Index { return OwnedByHash(Hash16(principal)) }

// OwnedByHash is [OwnedBy] for the [Hash16] of a principal.
func OwnedByHash(owner [16]byte) Index { return Index{tableOwner, owner[:]} }

// SignedBy returns the index of the mailboxes whose key record contains the given identity key.
func SignedBy(identity [32]byte) Index { return Index{tableIdentity, identity[:]} }

// Names iterates over an index as it was when [Reader.Names] was called. Reading a name is much cheaper than reading
// its mailbox.
type Names struct {
	rows   Reader
	prefix key
	iter   *pebble.Iterator
}

// Names returns an iterator over an index. Call Seek first, and Close when done.
func (r Reader) Names(in Index) (*Names, error) {
	prefix := r.key(nil, in.table).bytes(in.of)
	iter, err := r.state.NewIter(&pebble.IterOptions{LowerBound: prefix, UpperBound: after(prefix)})
	return &Names{r, prefix, iter}, err
}

// Seek moves to the first name at or after from and returns it. It returns "" at the end and after an error.
func (n *Names) Seek(from string) string {
	return n.name(n.iter.Error() == nil && n.iter.SeekGE(newKeyCopy(n.prefix).str(from)))
}

// Next moves to the next name and returns it. It returns "" at the end and after an error.
func (n *Names) Next() string { return n.name(n.iter.Next()) }

func (n *Names) name(found bool) string {
	if !found {
		return ""
	}
	return string(n.iter.Key()[len(n.prefix):])
}

// Mailbox reads the mailbox with the current name. It returns [ErrNotFound] if the mailbox has since been deleted.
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

// Close closes the iterator and returns the error that stopped the iteration, if any.
func (n *Names) Close() error { return n.iter.Close() }

// Owners counts the mailboxes of each owner (see [Hash16]).
func (r Reader) Owners() (map[[16]byte]int, error) {
	owners := map[[16]byte]int{}
	table := r.key(nil, tableOwner)
	return owners, r.scan(table, after(table), func(k, _ []byte) error {
		if len(k) < len(table)+16 {
			return damaged("owner", errValue)
		}
		owners[[16]byte(k[len(table):])]++
		return nil
	})
}

// Unused reports whether none of the given names and IDs belongs to a mailbox. For many keys it is much faster than
// individual lookups, each of which reopens every recent file of the store.
func (r Reader) Unused(names []string, ids [][16]byte) (unused bool, err error) {
	keys := make([]key, 0, len(names)+len(ids))
	for _, name := range names {
		keys = append(keys, r.key(nil, tableName).str(name))
	}
	for _, id := range ids {
		keys = append(keys, r.key(nil, tableID).bytes(id[:]))
	}
	slices.SortFunc(keys, slices.Compare)
	iter, err := r.state.NewIter(mostlyAbsent)
	if err != nil {
		return false, err
	}
	used := slices.ContainsFunc(keys, func(k key) bool { return iter.SeekPrefixGE(k) || iter.Error() != nil })
	return !used, closeAfter(iter, iter.Error())
}
