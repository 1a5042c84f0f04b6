// Package backup writes, verifies, reads and prunes the objects that make up backups.
//
// It defines what is stored at a destination and how it is encrypted and signed. Rows and bodies are opaque bytes here,
// and the package must not depend on nodes or Raft. The broker supplies and consumes the bytes.
//
// The package maintains these invariants:
//
//   - Objects are immutable. Their names contain the ID of their run, so runs need no locks.
//   - A backup exists once its manifest ([List]) exists, and the manifest is written last. It lists all objects of the
//     backup, including those written by earlier runs, so there is no chain of backups to follow.
//   - Data from the destination is trusted only if the signer has signed it or its hash.
//   - Each run encrypts with its own keys, which only the recipients can recover afterwards.
package backup
