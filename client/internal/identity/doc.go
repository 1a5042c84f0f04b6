// Package identity holds the client's own identity: it reads the key from a key file or from credentials, finds former
// keys, and moves a running client to a new key. It knows nothing of messages or of the keys of mailboxes.
//
// # Flow
//
// A client reads its first identity with [Read] or from a [Source], and passes it to its [Holder]. The key changes if
//
//   - the followed file is replaced by one with a successor of the key (reload.go), or
//   - the prepared key in the credentials turns out to be in use (succession.go).
//
// A client that learns of a newer key and does not have it is outdated, and tells the program (outdated.go).
//
// # Locks
//
// Holder.mu is held while the key or the credentials change. It is taken before the locks of the [Host], the pins and
// the key store, and is never held during a request. Readers of the identity take no lock.
//
// # Invariants
//
//   - The name and the cluster never change while a client runs, and the client never returns to a former key.
//   - A node can delay a switch of keys, but cannot cause one.
//   - A file that cannot be used changes nothing: the client keeps what it has, warns, and tries again.
//   - A former key only opens keyrings. It signs nothing, apart from the rest of an upload that it has begun.
package identity
