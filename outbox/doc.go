// Package outbox sends the rows of a PostgreSQL table as messages, and sends them again when a restore of the cluster
// has undone that. It implements "sealmq outbox". docs/reference/outbox.md describes the tables and the rules.
//
// An application inserts into the table outbox. A [Relay] moves each row to outbox_sent when the cluster has stored it,
// encrypts it on the way (seal.go, keys.go), and prunes that table later. The one row of outbox_state has the relays'
// lease, and the incarnation of the cluster to which the sent rows belong.
//
// The relay that holds the lease works in a term (term.go). A term polls for the rows of transactions that have ended
// since its last poll, and passes their range of numbers to one lane for each destination. A mailbox's lane sends its
// rows in batches (lane_mailbox.go). A topic's lane replaces each row by a copy for each subscriber (lane_topic.go).
// Each minute, a sweep finds the rows that no poll can (poll.go).
//
// Invariants:
//
//   - Positions exist only in the memory of a term. Every command of an operator and every restore ends the term, and
//     the next one starts from the tables. So does an error of the database, unless it concerns only the rows of one
//     lane or the pruning. That part then tries again, and notes its trouble for the status (trouble.go).
//   - No lock outlives a dead relay for long. The server ends an idle transaction, and another relay ends one that has
//     stopped in the midst of a statement (locks.go).
//   - Only a person makes one service repeat the rows of another (former.go).
//   - Every transaction of a term checks that the term is the present one, and one that writes keeps it from ending.
//   - A lane reads only rows that its last poll could see, in the order of their numbers. It sends a batch through one
//     sender, which stops a key at its first failure. Whatever relays have sent is therefore a prefix of each key.
//     The one exception is a row that no key opens, which later rows overtake (unreadable.go).
//   - A kept row has exactly the content that the lane has read and sent (moveRows).
//   - A row's mailbox ID and owner are recorded before it is sent (attempt.go). Each send is bound to these and to the
//     incarnation.
//   - No transaction is open during a request to the cluster. Nothing depends on a session, so a pooler can be used.
//   - Bodies, headers, ordering keys and the database's address never reach the log.
package outbox
