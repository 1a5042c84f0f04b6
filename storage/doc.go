// Package storage stores the rows of all of a node's Raft groups in three Pebble stores:
//
//	state/   replicated rows; only a group's state machine writes them
//	bodies/  relocated message bodies, by address
//	keys/    mailbox secrets; a separate store, so that destroying a secret makes the data it encrypted unreadable
//
// The package defines the keyspace, the encoding of each row, batches, reads, and when rows become durable. It must not
// implement queue semantics: package broker/machine decides what a row means for a message. It also does not depend on
// Raft, key management or the network. The caller passes a vfs.FS for each store, which may or may not encrypt.
//
// Each rows_*.go file has the rows of one subject, with their encoding and their methods of [Batch] and [Reader]. The
// reader_*.go files have the searches that combine several tables.
//
// # Terms
//
//   - A message is live until it is acknowledged, expires or is deleted. Its not-after is its expiry time.
//   - A parked message ([Parked]) is stored outside its mailbox's queue, in rows of its own.
//   - A keyed ID is a message ID that is derived from an idempotency key. A counted ID is a message ID that consists of
//     a producer ID and a counter. Both are stored for deduplication.
//   - A [NodeSnapshot] is a snapshot of all rows, from which a snapshot transfer copies groups to another node.
//   - A parameter called number is a mailbox's number in its group. Mailbox numbers are never reused.
//
// # Flow of a change
//
// A group's state machine adds the rows of some entries to a [Batch], and commits it without a sync. A [Reader] sees
// the rows at once. They become durable when Pebble flushes its memtable or [Stores.Flush] is called, and
// [Stores.DurableApplied] tells Raft from which entry to replay after a crash.
//
// Bodies stay in the journal at first, and the rows have their addresses. A [Relocation] copies bodies into bodies/,
// and [Stores.Sweep] deletes them there once their messages are no longer live.
//
// # Locks
//
// Pebble synchronizes the stores, so reads and commits to state/ take no lock of this package. Stores.keysMu guards the
// applied positions of keys/ that are only in memory, and is held while a [Batch] or a flush writes one. Hold.mu guards
// the users of one snapshot. The two never nest. A [Batch], a [Relocation] and a [ParkedCache] each belong to one
// goroutine at a time.
//
// # Invariants
//
//   - Pebble's write-ahead log is disabled, because the journal serves that purpose. After a crash, a store contains
//     the batches that were flushed, and never part of a batch. A group's applied Raft index is written in the same
//     batch as the group's rows.
//   - A [Batch] commits a group's rows to keys/ first and then to state/. Each store has its own applied row. The
//     applied row of keys/ is written with the other rows of keys/, or by [Stores.Flush] if there are none.
//   - The hot path of queued messages uses point lookups and never iterates over deleted rows. Parked messages go
//     through [ParkedCache] and [ParkedWriter].
//   - A row is a version byte followed by fields. An unknown version or trailing bytes cause [ErrDamaged].
//   - The first background error in any store terminates the process through Options.Fatal.
//
// # Keyspace
//
// Every key starts with the group g (u16) and the table (u8). Integers are big-endian, mb is a mailbox number, and hash
// is the first half of SHA-256.
//
//	state/  g 00                               applied: index, term, time
//	        g 01                               membership configuration and its index
//	        g 02                               group: next mailbox number, how far windows were dropped
//	        g 03                               levels: indexes of the entries that raised the group to them
//	        g 04                               effects of restores: see Restored
//	        g 05 point[16]                       backup point
//	        g 06                               clock jumps: see Clock
//	        g 10 name                          mailbox number
//	        g 11 id[16]                        mailbox number
//	        g 12 hash(owner)[16] name          mailbox number
//	        g 13 identity key[32] name         mailbox number
//	        g 20 mb[8]                         mailbox
//	        g 21 mb[8]                         mailbox state: head, next, counts, epochs
//	        g 22 mb[8]                         signed labels
//	        g 22 mb[8] version[8]              key record
//	        g 23 mb[8]                         keyring
//	        g 30 mb[8] page[8]                 delivery states of 256 messages, unless all are fresh: see SpanState
//	        g 31 mb[8] first seq[8]            addresses of consecutive messages, all in one page
//	        g 32 mb[8] seq[8]                  parked message: see Parked
//	        g 33 mb[8] order[1] by[8] seq[8]   index of parked messages: see ParkedOrder
//	        g 34 mb[8] key[8]                  ordering key
//	        g 35 mb[8] block[8]                retained messages
//	        g 36 mb[8] id[16]                  message that was sent with a delay and is not due yet
//	        g 40 day[4] mb[8] 0 sender[16]     live sessions of a sender
//	        g 40 day[4] mb[8] 1 session[16]    session header
//	        g 41 mb[8] session[16]             session header, from feature level 3 on
//	        g 42 minute[4] mb[8] session[16]   next check of whether a message needs that header
//	        g 50 class window[4] section[1] partition[2]         keyed ids, a bundle for each write
//	        g 51 class window[4] mb[8] sender[16] producer[8]    counted ids of a producer
//	        g 52 day[4] mb[8] id[16]           keyed id of a mailbox with a longer deduplication window
//	        g 60 bucket[4] mb[8]               messages that expire in a bucket of ten minutes
//	        g 62 target[26] number[8]          receipt in the outbox: see ReceiptTarget
//	        g 63, g 63 target[26]              outbox: its last number, the queue of a target
//	        g 64 mb[8]                         how far a mailbox has taken receipts
//	        g 65 mb[8] seq[8]                  request for a receipt
//	        g 66 mb[8]                         deleted mailbox that owes receipts
//	        g 70 id[8]                         grant
//	        g 71 hash(subject)[16]             block
//	        g 72 hash(public key)[16]          certificate
//	        g 73                               backups
//	        g 74, g 74 number[8]               ledger: its head, its entries
//	        g 75 group[2] id[16]               hash of the name of an erased mailbox
//	        g 76                               layout: the nodes, and the replicas of each group
//	        g 77 hash(subject)[16]             address rule
//	        g 78, g 78 number[8]               audit log, or access records of a mail group: head, events
//	        g 79 principal                     audit account
//	        g 7a hash(owner)[16]               storage quota
//	        g 7b name                          account of a person
//	        g 7c principal                     issuer
//	        g 7d id[32]                        signed statement: see StatementID
//	        g 7e subject[16] title[16] id[16]  withdrawal of a title; all three are hashes
//	        ffff 00                            format of the store
//	        ffff 01                            secret multipliers of the hash that partitions keyed ids
//	        ffff 02 g                          entries whose bodies this node may lack
//	        ffff 03 g                          group that this node does not store
//	keys/   g 00, g 01                         as in state/
//	        g 10 mailbox id[16] generation[4]  secret[32]
//	        ffff 00                            format of the store
//	bodies/ g 10 index[8] offset[4]            relocated body record, by its address
//	        g 11 index[8] offset[4]            list of bodies relocated together, by the address of the first
//	        ffff 00                            format of the store
package storage
