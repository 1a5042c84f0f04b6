// Package storage keeps the rows of every group of a node in three Pebble stores, one for each purpose:
//
//	state/   replicated rows; only the machine of a group writes them
//	bodies/  relocated bodies, by address
//	keys/    the secrets of mailboxes, in a store of their own, so that destroying one destroys what it sealed
//
// The package knows the keyspace, the bytes of each row, batches, reads, and when rows are durable. It must not know
// any rule: package broker/machine decides what a row means for a message. Nor does it know Raft, sealing or the
// network: its caller passes a vfs.FS for each store, which may seal or not.
//
// Laws:
//
//   - Pebble's write-ahead log is off, because the journal takes its place. After a crash, a store has what was
//     flushed, which is always a whole number of batches. The row that says up to which Raft index a group's rows are
//     applied is written in the same batch as these rows.
//   - A [Batch] commits a group's rows to keys/ first and then to state/. Each store has its own applied row. That of
//     keys/ is written together with other rows of keys/, and if there are none, by [Stores.Flush].
//   - The hot path reads by point lookups and never iterates over rows that were deleted.
//   - A row is a version byte followed by fields. An unknown version, or bytes after the last field, is [ErrDamaged].
//   - The first background error of any store ends the process through Options.Fatal.
//
// Every key begins with the group (u16) and the table (u8); integers are big-endian. mb is a mailbox's number in its
// group, which no other mailbox ever gets; hash is the first half of SHA-256.
//
//	state/  g 00                               applied: index, term, time
//	        g 01                               membership configuration and its index
//	        g 02                               group: next mailbox number, how far windows were dropped
//	        g 03                               levels: indexes of the entries that raised the group to them
//	        g 04                               what restores have changed
//	        g 05 point[16]                       a backup took the rows
//	        g 10 name                          mailbox number
//	        g 11 id[16]                        mailbox number
//	        g 12 hash(owner)[16] name          mailbox number
//	        g 13 identity key[32] name         mailbox number
//	        g 20 mb[8]                         mailbox
//	        g 21 mb[8]                         mailbox state: head, next, counts, epochs
//	        g 22 mb[8] version[8]              key record
//	        g 30 mb[8] page[8]                 delivery states of 256 messages, unless all are fresh: see SpanState
//	        g 31 mb[8] first seq[8]            addresses of consecutive messages, all in one page
//	        g 32 mb[8] seq[8]                  message aside: see Aside
//	        g 33 mb[8] order[1] by[8] seq[8]   place of a message aside among others
//	        g 36 mb[8] id[16]                  message that was sent with a delay and is not due yet
//	        g 40 day[4] mb[8] 0 sender[16]     live sessions of a sender
//	        g 40 day[4] mb[8] 1 session[16]    session header
//	        g 41 mb[8] session[16]             session header, from feature level 3 on
//	        g 42 minute[4] mb[8] session[16]   when to look whether a message still needs it
//	        g 50 class window[4] section[1] partition[2]         keyed ids, a bundle for each write
//	        g 51 class window[4] mb[8] sender[16] producer[8]    counted ids of a producer
//	        g 52 day[4] mb[8] id[16]           keyed id of a mailbox that remembers them for longer
//	        g 60 bucket[4] mb[8]               messages that expire in a bucket of ten minutes
//	        g 70 id[8]                         grant
//	        g 73                               backups
//	        g 74, g 74 number[8]               ledger: its head, its entries
//	        g 75 group[2] id[16]               hash of the name of an erased mailbox
//	        ffff 00                            format of the store
//	        ffff 01                            secret multipliers of the hash that partitions keyed ids
//	        ffff 02 g                          entries whose bodies this node may lack
//	keys/   g 00, g 01                         as in state/
//	        g 10 mailbox id[16] generation[4]  secret[32]
//	        ffff 00                            format of the store
//	bodies/ g 10 index[8] offset[4]            relocated body record, by its address
//	        g 11 index[8] offset[4]            list of bodies relocated together, by the address of the first
//	        ffff 00                            format of the store
package storage
