// Package machine implements the replicated state machines, which define what each command does to the rows of its Raft
// group. There are two: [Mail] for each mail group and [Control] for the control group.
//
// The package defines the encoding of entries and commands, and the rules for sequence numbers, deduplication,
// sessions, leases, acks, expiry, key records, keys and grants. It must not depend on Raft, the network, files, clocks,
// randomness, the client protocol or the envelope inside a body record. Package storage explains the terms that both
// packages use.
//
// # The queue and parked messages
//
// Each message gets its mailbox's next sequence number, and keeps it. The queue holds the messages from its head on in
// pages of 256. A page stores spans: ranges of messages in the same state, so a whole batch changes state in one step.
//
// A message that needs data of its own, or that would hold back the head, is parked: it gets its own rows, and the
// queue marks its number as done. This applies to delayed and dead messages (from levelParked on), large messages and
// their pieces, messages with an ordering key, a priority, a receipt request, a last error or a gap mark, and messages
// that the receivers have left far behind or whose leases are spilled (see lease_spill.go). A parked message never
// returns to the queue, but is leased like any other.
//
// # States of a message
//
// The states are the values of [storage.SpanState]. A message is ready if it is fresh or returned.
//
//	fresh     in the queue, and never leased
//	returned  ready again after a lease, or ready and parked
//	leased    held by one receiver until a deadline
//	delayed   waits for its delivery time or for a retry
//	behind    waits for an earlier message with the same ordering key
//	dead      is a dead letter
//	piece     is a part of a large message, and is never leased
//	done      was acknowledged or removed
//	retained  is done, but a copy of its address is kept for replays
//
// Every message starts fresh. These are the transitions:
//
//	from             to        cause
//	fresh            returned  the message is parked
//	fresh            piece     Send of a piece
//	ready            delayed   Send with a delay; Lease postpones a suspected poison message
//	ready            leased    Lease
//	returned,        leased    Retake, which also moves a leased message to another lease
//	  or delayed
//	leased           done      Ack; the message is retained if the mailbox has SettingKeep
//	leased           returned  Nack, Release, or Expire of the lease
//	leased           delayed   Nack with a delay; Expire of a suspect's lease
//	leased           dead      too many failures, NackFinal or NackBadSeal
//	delayed          returned  Expire of the delay; RetryNow; LeaseReserved, which then leases the message
//	delayed          done      Cancel, before the first delivery
//	behind           returned  the message is first in its key, and none of that key is leased
//	behind           leased    Lease takes several messages of one key
//	returned         behind    an earlier dead letter of its key is requeued
//	dead             returned  Requeue or Move
//	dead             done      Move, or its retention ends
//	piece            done      its message or upload is removed
//	ready, delayed,  dead      the TTL ends after a delivery or in a stalled key, unless the sender chose the TTL
//	  or behind      done      the TTL ends otherwise
//	not leased       done      a full mailbox drops its oldest messages
//	any              done      Purge or Discard
//
// A message that would become returned becomes behind instead, unless it is its key's turn. The TTL of a leased message
// takes effect when the lease ends. [Import] moves a new message straight to the state that it had at its source.
//
// # Invariants of the counts
//
// Between commands, the fields of every [storage.MailboxState] satisfy these equations. Sums are over the key epochs.
//
//	sum(Waiting) = sum(Ready) + Leased + Delayed + Dead + Parked.Behind + Parked.Pieces + retained messages
//	sum(Ready)   = fresh messages + Returned + Parked.Ready
//	sum(Parked)  = Parked.Ready >= Features.Low + Features.High + Features.Urgent
//
// In addition:
//
//   - Leased, Delayed and Dead include their parked messages. Returned counts only messages in the queue.
//   - Leased is the number of messages that all leases hold, and is at most [MaxInFlight] plus leaseReserve.
//   - 1 <= Head <= Next, and every message below Head is done or parked.
//   - A key epoch is listed while its Waiting is above zero. None of its messages below Fresh is fresh.
//   - Bytes is the size of the body records of everything that Waiting counts, and Shared is the part of it in shared
//     bodies. The group's Bytes and Shared are the totals of its mailboxes.
//
// mailbox.appendMessage counts a new message, and mailbox.moveOrParkSpan counts every transition. The exceptions are
// the two fast paths in shortcut.go, and retained copies, which retained.go counts.
//
// # Applying commands
//
// commandTable declares each command's feature level and handler. A run is one call of Apply. Its changes to messages
// are pending in memory until a write commits them, which may cover several runs. These rules always hold:
//
//   - Only Apply changes replicated rows, and its effect depends only on the rows and the entries. The leader writes
//     the time, IDs and limits into the entry. The result does not depend on how entries are divided among calls of
//     Apply, on what is cached, or on whether the outcomes are requested.
//   - Apply accepts any input and never panics. It rejects an unknown command, an unknown version or malformed bytes
//     with a [Code] that is the same on every replica.
//   - A store's changes and its applied index are written in one batch (see [Mail.WriteOut]). A command writes to
//     either state/ or keys/, and each store skips the entries that it has already applied.
//   - The state machine never copies or reads message bodies. It stores only the address of each body: the Raft index
//     and term of the entry, and the offset and length within it. It also stores a digest, against which readers verify
//     the body.
//
// # Encoding
//
// Entries and commands have the following layout. The fields of each command are listed in
// docs/internals/node-formats.md.
//
//	entry    u8 version | u64 time, Unix ms | uvarint control index | (uvarint length | command)*
//	command  u8 kind | u8 version | fields
package machine
