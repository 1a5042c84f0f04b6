// Package client is the Go client for SealMQ, a message queue with end-to-end encryption.
//
// Messages are sent to mailboxes. A mailbox is a queue with one owner. The client encrypts (seals) each message for
// that owner before it leaves the process, so the cluster stores and delivers messages without being able to read them.
//
// # Connecting
//
// A service has a credentials file, which "sealmq service add" writes. [FromEnvironment] takes its path from
// $SEALMQ_CONTEXT, or its text from $SEALMQ_CREDENTIALS. "sealmq dev" starts a local cluster. Create one [Client] and
// share it: it is safe for concurrent use, and it reconnects automatically.
//
//	c, err := client.Connect(ctx, client.FromEnvironment())
//	if err != nil {
//		return err
//	}
//	defer c.Close()
//
// The service that receives from a mailbox creates it. [Client.EnsureMailboxes] is idempotent, so call it at every
// start:
//
//	_, err = c.EnsureMailboxes(ctx, client.MailboxSpec{Name: "billing.orders"})
//
// # Sending
//
// [Client.Send] returns when a majority of replicas has the message on disk. An idempotency [Key] makes it safe to
// retry a send, because sends with the same key within the deduplication window are stored once:
//
//	_, err = c.Send(ctx, "billing.orders", body, client.Key("order-17"))
//
// For high throughput, [Client.Sender] sends asynchronously and in batches. Options such as [After], [TTL] and [Header]
// add a delay, an expiry time or headers to a message.
//
// # Receiving
//
// [Client.Work] calls a handler for each message until ctx is done. If the handler returns nil, the message is
// acknowledged and deleted:
//
//	err = c.Work(ctx, "billing.orders", func(ctx context.Context, m *client.Message) error {
//		return store(ctx, m.Body)
//	}, client.Concurrency(8))
//
// A delivered message is leased, which hides it from other receivers like a visibility timeout in SQS. Work extends the
// lease while the handler runs, and shuts down gracefully. [Client.WorkBatch] passes messages to the handler in
// batches. [Client.Receive] polls for messages and leaves it to you to call [Message.Ack].
//
// Delivery is at least once. After a crash or an expired lease, a message is redelivered with the same [Message.ID], so
// handlers must be idempotent. The [Once] middleware helps with that.
//
// # Retries and dead letters
//
// If a handler returns an error, its message is retried with exponential backoff ([BackOffSetting]). After too many
// failures ([FailuresSetting]), the message moves to the mailbox's dead-letter queue. A handler can also return
// [NotNow] to postpone a message without counting a failure, or [NeverAgain] to dead-letter it immediately.
// [Client.DeadMessages] lists dead letters, and [Client.Requeue] moves them back for redelivery.
//
// # Topics, order and replies
//
// [Client.Publish] sends a copy to every mailbox that matches a pattern, such as "orders.created.*". A service
// subscribes by creating such a mailbox. Messages with the same [OrderKey] are handled one after another, however many
// workers there are. [Client.Request] sends a message and waits for the receiver's [Message.Reply].
//
// # Errors and timeouts
//
// Failed calls return an [Error] with a [Code] that you can test with [errors.Is]. The client retries transient
// failures until the context is done, or for 30 s if the context has no deadline.
//
// The error's [Outcome] tells whether the request may have taken effect. If a send fails with an [Unknown] outcome, the
// message may be stored. Resending it can create a duplicate, unless both sends use the same idempotency key.
//
// Workers report failures and outages on standard error, unless you set [Options.OnEvent], [Options.Logger] or
// [Options.Quiet]. [Client.Health] suits a readiness probe. Package [github.com/sealmq/sealmq/client/otelsealmq] adds
// OpenTelemetry tracing.
//
// # Testing
//
// Package [github.com/sealmq/sealmq/client/handlertest] calls a handler without a cluster. Package
// [github.com/sealmq/sealmq/client/clienttest] runs a real cluster inside a test, with a simulated clock and fault
// injection.
//
// The examples in this documentation call ConnectTwo, a test helper that connects the identities "alice" and "bob" to
// an in-memory cluster. Applications call [Connect] instead.
//
// # Wildcards, fan-out and large messages
//
// A receiver can serve many mailboxes with a wildcard pattern such as "billing.>"; see [IsPattern]. [Client.Fanout]
// sends one message to a list of mailboxes.
//
// [Client.SendReader] streams a body above the 1 MiB limit to the cluster in pieces. The mailbox must allow this with
// [OpensSetting]. Receivers pass the [Large] option and stream the body with [Message.Open].
//
// # Receipts
//
// [ReceiptTo] asks to be told how a message ended, and [Client.WorkReceipts] reads the answers. If the recipient has
// agreed with [SignedReceiptsSetting], its acknowledgement is a signed proof. A [ReceiptTracker] finds the messages
// that were not confirmed.
//
// # Keys and trust
//
// The client creates and rotates mailbox keys automatically. By default, the cluster stores the private keys sealed to
// the owner's identity. If you keep them only on your hosts instead ([KeysSetting]), all receivers of the mailbox must
// share one [KeyStore], and losing it makes the messages unreadable.
//
// The client accepts only the senders and mailbox owners that the organisation in its certificate has signed. It also
// remembers their keys, so that no node can bring back a replaced one; see [Pins].
//
// # Administration
//
// Package [github.com/sealmq/sealmq/client/admin] is the API for operators. It covers cluster status, grants, backups,
// upgrades, erasure and the audit log.
//
// # Dependencies
//
// This package compiles none of the server's libraries, and only clienttest makes Go download them. But all packages
// share one go.mod. If your application uses a library that it lists, Go therefore selects at least that version.
package client
