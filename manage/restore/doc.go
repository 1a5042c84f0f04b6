// Package restore writes and checks recovery kits, and brings a cluster back from its backups.
//
//   - A [KitWriter] puts the CAs of this machine and the cluster's word on its backups into a kit. [UnpackKit] turns a
//     kit into a CA machine again.
//   - A [Source] opens the backups at a destination. A kit, the operator or the running cluster names their signer,
//     and the head that they must have reached. The Source reports damage and verifications back to the cluster,
//     and prunes the backups.
//   - A [Job] chooses a backup of a Source and the ledger entries to omit, and checks the CAs. Package rebuild then
//     writes the tree of the restored cluster, or that of a drill. The Job brings the CA directory up to date last.
//   - [OpenCluster] lets clients into a restored cluster. A [KitRenewal] then gives that cluster a kit of its own.
//
// The package reaches the operator and the cluster only through [Env]. Its errors name the flags of the command line.
// Each operation is sequential, and the package has no locks.
//
// The package maintains these invariants:
//
//   - A backup is input. It cannot name a path or a program for the new nodes, and its nodes are checked like typed
//     ones.
//   - The head of a kit is only a lower bound, so a restore that has no other head needs a confirmation.
//   - CAs are refused if they would lock services out, or make the cluster trust a retired CA again.
//   - A kit is read back before it replaces another, and is never written into the destination or a node's directory.
package restore
