package storage

import "context"

// Erase compacts deleted key material out of the files on disk: mailbox secrets and old versions of keyrings. Without
// Erase, a small store could retain them in its files for months. groups is the number of mail groups.
//
// Compacting whole tables is the cheap way to remove many keys, but it keeps those that a snapshot can see. Erase
// therefore ends with [Stores.Scrub], which gets wait.
func (s *Stores) Erase(ctx context.Context, groups int, wait func() error) error {
	if err := s.Flush(ctx); err != nil {
		return err
	}
	if err := s.dbs[Keys].Compact(ctx, []byte{0}, []byte{0xff}, false); err != nil {
		return err
	}
	for group := range uint16(groups) {
		keyrings := newKey(nil, group+1, tableKeyring)
		if err := s.dbs[State].Compact(ctx, keyrings, prefixEnd(keyrings), false); err != nil {
			return err
		}
	}
	return s.Scrub(ctx, groups, wait)
}
