// Package ca keeps the CA directory of a cluster: its three certificate authorities, the register of the certificates
// that they have issued, and the organisation that signs names and titles. It works on files only, and neither runs nor
// contacts a node. Package renewal carries its results to a cluster.
//
//   - [CreateAuthorities] creates the directory. [Issue] and [Authorities.IssueNode] sign certificates, and keep a copy
//     of each.
//   - The [Register] lists the copies, and decides which of a cluster's reports to believe. [Certificate.Renew] signs a
//     certificate again, and [Register.FindReplacedUnder] finds the keys to revoke after a theft.
//   - [AddAuthorities], [SwitchAuthorities] and [RetireAuthorities] replace the CAs, in that order.
//   - The [Organisation] signs names and titles. It keeps them in a register of its own, and former names in a history.
//   - A [KeyChoice] puts new keys into files or behind the signing program, and [ReadSigningKeys] says where they are.
//   - [Files] is the copy of the directory that goes into a recovery kit. After a restore,
//     [Organisation.Reconcile] brings such a copy up to date.
//
// The package has no locks. A Register and an Organisation are not safe for concurrent use.
//
// The package maintains these invariants:
//
//   - Nodes and backups are not trusted. A certificate that they report counts only if a CA has signed it, and never
//     gives a key more than an operator has given it here.
//   - A backup can take statements out of the organisation's register. It adds none until an operator confirms them.
//   - A key that was replaced is retired, and is renewed again only if an operator names its file.
//   - Each step in replacing the CAs or the organisation's key can be repeated after an interruption.
//   - A signing program can fail at any call, so what belongs together is signed before any of it is saved.
package ca
