// Package backup writes, checks, reads and prunes the objects that backups are made of.
//
// It knows what lies at a destination, and how that is sealed and signed. It must not know what a row or a body means,
// nor nodes or Raft: package broker/node gives it their bytes, and takes them back.
//
//   - name.go, list.go, object.go, summary.go, recipient.go, ledger.go: the formats
//   - run.go, run_writers.go: making a backup
//   - trial.go, watch.go: whether nodes can use a destination
//   - stray.go, damage.go: files that SealMQ did not write, and files that are no longer what it wrote
//   - series.go, verify.go, prune.go: what needs no secret
//   - open.go: reading a backup with an operator's key
//
// Laws:
//
//   - No object is ever changed. Names have the id of their run in them, so runs need no locks.
//   - A backup exists once its list does, and the list is written last. It names all objects of the backup, those of
//     earlier runs too: there is no chain to follow.
//   - Nothing that the destination says is believed without the signer's signature, or a hash that it has signed.
//   - Each run seals under keys of its own, which only the recipients can get at afterwards.
package backup
