// Package journal implements the encrypted write-ahead log that all Raft groups of a node share. It commits the pending
// records of all groups with one write and one fdatasync, which together are called a flush.
//
// The package handles segment files, chunks, flushes, the position of each entry, and each group's records: entries,
// terms and votes, truncations and bases. A group's base is the first index that its log retains after compaction. The
// package must not depend on a Raft library, on the meaning of an entry's data, or on any other store.
//
// # Flow of a write
//
// A method of [Group] adds a request to the queue. One writer goroutine takes all waiting requests, validates them
// (accept.go), encrypts their records into chunks (packer.go), and writes and syncs the flush (writer.go). Only then
// does it publish the changes to readers and answer the requests. A second goroutine prepares the spare files that
// become the next segments (segment_spares.go). Readers run on their callers' goroutines (read.go).
//
// An offset in a segment is called a place. The mark is a small file that records how far the journal is durable.
//
// # Locks
//
// Journal.mu guards the state that readers see. Once the journal is open, only the writer changes that state, so the
// writer reads it without the lock. The queue, the spares, the cache of handles and the statistics each have their own
// mutex. These mutexes never nest, and none is held during a write or a sync.
//
// # Invariants
//
//   - A change survives any crash once its call has returned without an error. An entry that was never acknowledged is
//     recovered either completely or not at all. Terms and votes never move backwards.
//   - A flush is written only after the previous flush's fdatasync has returned. Every chunk records a durable point:
//     the offset at which its own flush starts, below which all data was durable. Corruption below the highest durable
//     point in any valid chunk or mark is a [DamagedError]. Corruption at or above that point is a torn write, which is
//     discarded without an error.
//   - Durable data is never overwritten while it is in use. The exception is the durability mark, which has two slots
//     so that one is always valid. The few entries of an idle group may be copied into a newer segment.
//   - Entries below a group's base are not part of its log, but stay readable until their segment is dropped. Segments
//     can be dropped in any order, and a record is written for each drop.
//   - A segment is renamed to its final name only after its state block is durable. Corruption at the start of a
//     segment is therefore never a torn write, and the newest segment is enough to tell which older segments exist and
//     which of their contents are in use.
//   - Open does not trust the page cache. It copies all records above the last durable point into a new segment and
//     syncs that segment before it returns.
//   - The first failed write or sync disables the journal: Options.Fatal is called once, and every later call fails. A
//     failed fsync is never retried. Running out of space while reserving a segment is recoverable ([ErrNoSpace]).
//
// # File format
//
// A journal directory contains these files:
//
//	0000000000000001.seg ...   segments; their numbers increase and are never reused
//	0000000000000007.spare     space reserved for a later segment; its contents are ignored
//	mark                       two copies of the durable point, the terms and the votes
//
// A segment is an encrypted file (package atrest, mode journal, chunk size 2^15) whose header fills the first 512
// bytes. Chunks follow. Each starts at a multiple of 512 and is padded with zeros:
//
//	+------+---------+------+--------+-------+---------+--------------+-------+------------+-----+
//	| "SJ" | version | kind | length | place | durable | previous tag | nonce | ciphertext | tag |
//	| 2    | 1       | 1    | 4      | 4     | 4       | 16           | 12    | length     | 16  |
//	+------+---------+------+--------+-------+---------+--------------+-------+------------+-----+
//	AAD = PAE("sealmq/journal-chunk/v1", the first 32 bytes)
//
// A full chunk takes 32 KiB on disk and holds 32,708 bytes. A chunk of kind 1 contains complete records. A record that
// does not fit in one chunk starts a full chunk of its own and continues in chunks of kind 2. These chunks contain
// nothing else, and only the last one may be short, so the position of any byte of an entry can be computed. A chunk of
// kind 3 contains zeros that pad a long flush to a multiple of 4 KiB. The records are:
//
//	1 entry       group u16, index u64, term u64, type u8, length u32, data
//	2 vote        group u16, term u64, vote's term u64, candidate bytes8
//	3 truncate    group u16, first index removed u64
//	4 base        group u16, first index retained u64, term of the preceding entry u64
//	6 state       length u32, state block; only as the first record of every segment
//	7 index       length u32, index; the last record of a segment that was closed cleanly
//	8 drop        segment u64
//
// The layouts of the state block, the index and the mark are documented with their types.
package journal
