// Package envelope implements SealMQ's end-to-end encryption, from the sending service to the service that owns the
// mailbox. The nodes between them store and forward the sealed bytes, and cannot read them.
//
// Programs that send and receive messages use package client, which performs all of the following steps automatically.
// Use this package to read or write sealed messages without a cluster, for example in tools and tests.
//
// The owner of a mailbox publishes its public keys in a signed [KeyRecord]. A sender verifies the record, opens a
// session, and seals many messages in that session:
//
//	record, err := envelope.ParseKeyRecord(published)
//	err = record.Verify(now, "billing.orders")
//	epoch, err := record.Choose(now)
//	session, err := envelope.OpenSession(sender, record, epoch.Number, now)
//	sealed, err := session.Seal(nil, header, envelope.Message{Body: body})
//
// The owner accepts the session with its private key, and opens the messages:
//
//	received, err := envelope.AcceptSession(session.Init(), record.MailboxID, record.Name, owner.PublicKey(), keys)
//	opened, err := received.Open(nil, header, sealed, 0)
//
// # Responsibilities of the caller
//
//   - Check who signed. This package proves that a key signed a record or a session, but not that the name belongs to
//     that key. Compare [KeyRecord.Owner] and [ReceiveSession.Sender] with an identity that you have pinned.
//   - Keep the results of [Identity.Marshal] and [EpochKey.Marshal] secret. They contain private keys.
//   - Never store or copy a [SendSession]. A new process must open new sessions.
//
// # Scope
//
// The package implements identities (a name and an Ed25519 key), the epoch keys of mailboxes (HPKE with X-Wing, which
// combines ML-KEM-768 and X25519), the signed key records that publish those keys, sessions (one key agreement for many
// messages), messages (AES-256-GCM) and signed receipts. It does not deal with networks, nodes, files or protocol
// frames. It treats the clear header of a message as opaque bytes, which the seal authenticates.
//
// # Security design
//
//   - Every input to a signature, a key derivation or an authentication tag is encoded unambiguously (PAE) with a label
//     for its purpose. Data that was created for one purpose is therefore never accepted for another.
//   - Message keys come only from the HPKE exporter. HPKE's own Seal and Open require every message in order, which
//     does not work with competing receivers or with redelivery.
//   - Every nonce is random, and every session has a new key. No counter is stored on disk, so a restored disk, a
//     cloned machine or a retry after a crash does not cause a nonce to be reused.
//   - The key agreement is bound to the mailbox's id and name, the owner's identity key and the id of the epoch key.
//     The message key is bound to the session id and the sender's key. If a message is moved to another mailbox or
//     attributed to another sender, the receiver derives a different key and cannot open the message.
//   - With a wrong private key, the key agreement returns a different secret and no error. The session header therefore
//     contains an unencrypted key id, which distinguishes [ErrNoKey] (this receiver lacks the key) from [ErrBadSeal]
//     (the bytes were modified).
//   - Unknown versions, suites, flags and critical options are refused, and so are trailing bytes. Every value that
//     parses encodes to the same bytes again.
//   - Errors, String methods and fmt verbs never print a private key.
//
// The package works with GODEBUG=fips140=only.
//
// # Byte layout
//
// Numbers are big-endian. docs/reference/formats.md specifies every format, including what is signed and derived.
//
//	statement    version 1 | flags 2 | not-before 4 | not-after 4 | identity key 32 | subject | patterns |
//	             organisation key id 8 | signature 64
//	key record   version 1 | policy 2 | mailbox id 16 | record version 8 | previous hash 32 | not-after 4 | name |
//	             epochs (number 4 | suite 1 | not-before 4 | not-after 4 | public key)* | owner's statement |
//	             signature 64
//	session      version 1 | suite 1 | flags 2 | not-after 4 | epoch 4 | key id 8 | enc 1120 |
//	             length 2 | nonce 12 | sealed (created 8 | sender's statement | signature 64) | tag 16
//	message      nonce 12 | sealed ([signature 64] | sequence | options | length | body | zeros) | tag 16
//	identity     version 1 | label | name | Ed25519 seed 32 | digest 32                                  private
//	epoch key    version 1 | label | number 4 | suite 1 | not-before 4 | not-after 4 | seed 32 | digest 32   private
package envelope
