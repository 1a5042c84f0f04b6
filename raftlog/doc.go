// Package raftlog runs Raft groups. Each group orders opaque entries, makes them durable on a majority of nodes and
// applies them to a state machine. All groups of a node share one set of connections to the other nodes.
//
// The package wraps hashicorp/raft, and no exported name exposes a type of that library. An entry is only an index, a
// term and bytes. The package must not depend on the meaning of entries, on how a state machine stores its data, on TLS
// or on clients. The caller supplies the storage through [Log] and authenticated connections through [Options].
//
// # Flow of an entry
//
//  1. [Group.Propose] adds the entry to the group's proposalQueue, which submits it to Raft (propose.go).
//  2. Raft stores it through the logStore, which normally only begins the write, and pins the entry in the cache
//     (log_store.go, log_unsynced.go, log_cache.go).
//  3. Meanwhile an appendPipeline sends it to each follower over that peer's bulk link (transport_flow.go,
//     peer_link.go). Votes and heartbeats use a separate control link, so that they never wait behind entries.
//  4. The follower reads the request (peer_inbound.go), passes it to its Raft instance, and replies once the entry is
//     durable (transport.go).
//  5. When the entry is committed and is durable on a node, the fsm applies it to the [Machine] (fsm.go). On the
//     leader, the result completes the [Proposal].
//
// Three loops of the [Host] run beside that: watchLeaders replaces lost leaders (failover.go), followRoster changes
// connections and memberships (roster.go, reconfigure.go), and exchangeReports trades status reports and durable
// positions (report.go, rollback.go).
//
// # Locks
//
// Each mutex guards the fields of its own struct. Host.mu guards the maps of peers and groups, and may be held while
// peer.mu or link.mu is taken, never the other way round. No other mutexes of this package nest, and none is held
// during a write to the log or the network. The list of running groups and each group's [LeaderState] are replaced
// atomically, so that readers need no lock.
//
// # Invariants
//
// Each invariant has a test that fails without it.
//
//   - An AppendEntries request is shortened to fit a size limit, but keeps at least one entry. Its LeaderCommitIndex
//     never exceeds its last entry, because a follower with hashicorp/raft 1.8.0 would otherwise commit a stale suffix.
//     Both the sender and the receiver enforce this.
//   - Every request reaches Raft through Consumer(). Raft's heartbeat fast path is disabled, because it runs
//     concurrently with the main loop and can give one leader's entry the term of another leader.
//   - AppendEntries requests are pipelined to a follower and reach its Raft instance in the order in which they were
//     sent. The first request that fails or is rejected stops the pipeline, and Raft falls back to one request at a
//     time. The library's own pipeline would stop sending to that follower instead.
//   - A failed vote or pre-vote request returns Granted=false and never an error, because Raft treats one particular
//     error text as a granted vote.
//   - A node sends no AppendEntries while a write to its log has been pending for more than twice the timeout. A leader
//     with a hung disk therefore loses its leadership.
//   - TimeoutNow is accepted only from the known leader of the receiver's current term. A node also sends it to itself
//     in two cases: as the preferred leader of a group that has never had a leader, and as a follower that has lost its
//     leader, after the other voters have agreed.
//   - Raft continues while a leader or follower is still writing entries to disk. Until the entries are durable on a
//     node, that node does not apply them, does not report them to followers as committed, and does not acknowledge
//     them to the leader.
//   - Log compaction removes only entries that the local state machine has applied durably and that every awaited
//     member has applied.
//   - The current term is stored durably on its own. A vote is stored as one record with its term and its candidate.
//   - Before a node sends any request to a peer, it tells the peer the durable log position that the peer last
//     reported. This lets the peer detect that its data was rolled back.
//   - The first log error is fatal: [Options.Fatal] is called once.
//   - The outcome of a failed proposal is either definite or unknown, as documented for each error.
//
// # Wire format
//
// Every frame between nodes has this layout:
//
//	u32 size of what follows | u8 type | u16 group | u64 request | payload
//
// The first frame in each direction is a hello. Integers are big-endian, and frames have no optional parts or trailing
// bytes. See docs/internals/node-formats.md for the details.
package raftlog
