// Package restore brings a cluster back after a loss. It works on the data directory of a stopped node.
//
// # Flow
//
// [Restore] makes the data directory of one node from a backup, and then repeats the entries that the ledger at the
// backup destination has beyond it. [ListLedger] shows those entries to the operator, who may omit some. An [Extract]
// reads a single mailbox from a backup.
//
// A recovery needs no backup, because some nodes still have their data. [Recover] lets one node go on alone, and
// [RecoverGroups] gives new quorums to single groups. Once the cluster runs again, its leaders repeat the ledger
// entries that were lost, with [MissedEntries], [CommandToRepeat] and [ResumeRecordings].
//
// # Locks
//
// An operation that uses a node's data directory holds the lock of that directory, so the node cannot start meanwhile.
// The package has no other locks.
//
// # Invariants
//
//   - No node can start from a restored directory before it is complete. An interrupted restore can be run again.
//   - A restore changes what the mailbox rules decide only through commands of the state machines.
//   - Restored rows and bodies are checked against their digests.
//   - An erasure in the ledger is applied unless the operator has omitted it.
package restore
