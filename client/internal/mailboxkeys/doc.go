// Package mailboxkeys makes, stores, publishes and destroys the keys of a client's mailboxes, and signs the settings
// that need the owner's consent. It knows nothing of messages, and leaves it to the client to verify key records.
//
// # Decisions
//
// Decisions are functions of a keyring, a [View] of the mailbox and its [Clocks]. They make no requests, and the
// Node.js client runs their vectors in testdata too:
//
//	plan.go         when a key record is due, and its keys, date and version
//	extension.go    for how long senders may use a record
//	destruction.go  when a private key is destroyed
//	choices.go      which settings the owner may sign, and which keys may leave the host
//
// # Flow
//
// A client has one [Owner], and a [Keeper] for each mailbox, which carries the decisions out. Receivers call
// [Keeper.RenewIfDue], and the [Renewer] sees to mailboxes without a receiver. At most once in [CheckEvery], a keeper
//
//  1. fetches a view, and takes the mailbox back if a restore has given it to a former key (takeover.go);
//  2. signs the settings again that a former key has signed (signatures.go);
//  3. merges the keyrings of the cluster and the key store (keyring.go);
//  4. stores new keys and then publishes their record, if one is due (rotation.go);
//  5. destroys the keys that no message can need, and extends the record if the owner has chosen that.
//
// An owner's other calls begin such a check only if the key record is due (visits.go).
//
// A process may end after any step. The next check, on any host, finds in the keyring where to continue.
//
// # Locks
//
// Hosts share no lock. The cluster's keyring and the key record change by compare-and-swap, and the loser looks again.
// The key store locks a keyring while it is edited. Keeper.mu and ChoiceMemory.mu may be taken under that lock, and are
// never held during a request, a file access or a call of the [Mailbox]. Renewer.turn is held during requests, and
// comes before Renewer.mu. A view or a keyring never changes once it is shared.
//
// # Invariants
//
//   - A private key is stored durably before its public key is published.
//   - Epoch numbers and record versions only rise, also across a restore.
//   - No key of the current record is destroyed. The nodes' time can postpone a destruction, and never hastens one.
//   - The owner signs no setting and uploads no key on the nodes' word alone.
package mailboxkeys
