package rest

// This file describes the documents that the API answers with. Tests check every answer against these types, and check
// that the types have the same fields as the structs.

import (
	"slices"

	"github.com/sealmq/sealmq/sidecar/route"
)

var (
	required, optional = route.Required, route.Optional

	anyString, anyInteger = route.AnyString, route.AnyInteger

	timeType   = &route.Type{Kind: route.String, Format: "date-time"}
	timeOrNull = &route.Type{Kind: route.String, Format: "date-time", Nullable: true}
	stringMap  = &route.Type{Kind: route.Map, Elem: anyString}
)

func object(name, doc string, fields ...route.Field) *route.Type {
	return &route.Type{Kind: route.Object, Name: name, Doc: doc, Fields: fields}
}

func kind(name string) route.Field {
	return required("kind", route.Enum(name), "The type of the document.")
}

func items(t *route.Type, doc string) route.Field {
	return required("items", &route.Type{Kind: route.List, Elem: t}, doc)
}

// allOptional returns fields for a document that has them only in some cases.
func allOptional(fields []route.Field) []route.Field {
	fields = slices.Clone(fields)
	for i := range fields {
		fields[i].Required = false
	}
	return fields
}

var (
	mailboxField = required("mailbox", anyString, "The name of the mailbox.")
	seqField     = required("seq", anyString, "The sequence number in the mailbox, as a decimal string.")
	failedField  = required("failed", anyInteger, "The number of items that have failed.")
	okField      = required("ok", route.Bool, "Whether the request has succeeded for this item.")
	errorField   = optional("error", route.ProblemType, "")
	differsField = optional("differs", route.Bool, "True for the duplicate of a step whose stored body is another one.")
)

var storedFields = fields(
	required("id", anyString, "The message ID, in hexadecimal."),
	required("seq", anyString, "The sequence number in the mailbox, as a decimal string. It is 0 if this service may "+
		"not see it."),
	required("duplicate", route.Bool, "Whether an earlier attempt had already stored the message."),
	differsField,
	optional("due_at", timeType, "When a delayed message becomes available."),
)

var sentType = object("Sent", "A stored message.", slices.Concat(fields(
	kind("Sent"), mailboxField,
), storedFields, fields(
	required("body_bytes", anyInteger, "The length of the body."),
	required("sealed_bytes", anyInteger, "The length after encryption."),
	required("stored_ms", route.AnyNumber, "How many milliseconds the send took."),
	optional("pieces", anyInteger, "The number of pieces of a large message."),
	optional("resumed_bytes", anyInteger, "The bytes of a large body that an earlier attempt had stored."),
))...)

var sentListType = object("SentList", "The results of a batch.",
	kind("SentList"), mailboxField, failedField,
	items(object("SentItem", "The result for one message.", append(allOptional(storedFields), okField, errorField)...),
		"One result for each message, in the order of the request."),
)

var publishedItemType = object("PublishedItem", "The result for one mailbox of a topic.",
	mailboxField, okField,
	required("result", anyString, "stored, failed, unknown or skipped."),
	optional("id", anyString, "The message ID in this mailbox, in hexadecimal."),
	required("seq", anyString, "The sequence number in the mailbox, as a decimal string. It is 0 if this service may "+
		"not see it, or if the result is not stored."),
	required("duplicate", route.Bool, "Whether an earlier attempt had already stored the message."),
	differsField,
	required("shared", route.Bool, "Whether the body is stored once for several mailboxes."),
	optional("due_at", timeType, "When a delayed message becomes available."),
	optional("code", anyString, "The code of the error."), errorField,
)

var publishedType = object("Published", "The results of a message to a topic.",
	kind("Published"), required("body_bytes", anyInteger, "The length of the body."), failedField,
	items(publishedItemType, "One result for each recipient, sorted by mailbox."),
	required("skipped", &route.Type{Kind: route.List, Elem: publishedItemType}, "The matching mailboxes that were "+
		"sent nothing, because their owner has no signed title or because they were deleted meanwhile."),
)

var ackListType = object("AckList", "The results of an ack, a nack or an extend.",
	kind("AckList"), failedField,
	items(object("AckItem", "The result for one handle.",
		required("handle", anyString, "The handle from the request."), okField,
		optional("code", anyString, "The code of the error."), errorField,
	), "One result for each handle, in the order of the request."),
)

// contentFields describe a message that has been decrypted.
var contentFields = fields(
	required("sender", anyString, "The name of the sender's identity, which the sidecar has verified."),
	required("inbox_key", anyString, "The key under which to record that the message was handled. It is the same in "+
		"every delivery, and for a step or the row of an outbox also in every copy."),
	optional("inbox_tag", anyString, "It tells apart the bodies that a sender has sent under one idempotency key. A "+
		"message with a known inbox_key and another tag is no duplicate. Without a tag, the key alone decides."),
	required("trust", anyString, "How the sender's key was verified: pinned, new (not pinned yet) or former."),
	optional("signed", route.Bool, "It is true if the sender's organisation has signed its name and key, and that "+
		"statement has not expired. Otherwise it is absent."),
	optional("principal", anyString, "The name in the sender's TLS certificate, as the nodes report it."),
	required("sent_at", timeOrNull, "When the message was sent, by the sender's clock."),
	required("body", &route.Type{Kind: route.Bytes, Nullable: true}, "The body in base64, or null if it is large."),
	required("body_bytes", anyInteger, "The length of the body."),
	optional("content_type", anyString, "The media type of the body."),
	optional("headers", stringMap, "The headers of the message."),
	optional("priority", anyString, "low, high or urgent. It is absent if the priority is normal."),
	optional("reply_to", anyString, "The mailbox in which the sender expects a reply."),
	optional("correlation", anyString, "The correlation ID, in hexadecimal."),
)

var messageType = object("Message", "A received message.", append(fields(
	kind("Message"), mailboxField, seqField,
	required("handle", anyString, "Identifies this delivery to ack, nack, extend and reply."),
	required("id", anyString, "The message ID, in hexadecimal. It is the same in every delivery."),
	required("step_origin", anyString, "Identifies this delivery in the header "+stepHeader+"."),
	required("attempt", anyInteger, "The number of deliveries, including this one."),
	required("failures", anyInteger, "The number of earlier failures."),
	required("last_try", route.Bool, "Whether one more failure moves the message to the dead-letter queue."),
	optional("after_gap", route.Bool, "True if the cluster has removed an earlier message of its ordering key."),
	required("lease_ends_at", timeType, "When the lease expires."),
	optional("body_url", anyString, "The path from which to download the body of a large message."),
), contentFields...)...)

var replyType = object("Reply", "The reply to a request.", append(fields(
	kind("Reply"), mailboxField, required("id", anyString, "The message ID, in hexadecimal."),
), contentFields...)...)

var messageListType = object("MessageList", "The result of a receive.",
	kind("MessageList"), items(messageType, "The messages."),
	optional("empty", anyString, "Why there are no messages, if the cluster has said so: nothing, leased, delayed, "+
		"dead, held, paused, limit, max_leased, delivery_rate or no_key."),
)

var unopenedType = object("Unopened", "Why something cannot be decrypted.",
	required("code", anyString, "The cause, for programs."), required("message", anyString, "The cause, for people."),
)

var storedItemType = object("StoredMessage", "A message without a lease. Only the owner gets its contents.",
	append(fields(
		seqField,
		optional("id", anyString, "The message ID, in hexadecimal."),
		optional("digest", anyString, "Identifies the decrypted message. Pass it on when you download the body."),
		required("state", anyString, "ready, leased, delayed, waiting, dead or retained."),
		required("attempts", anyInteger, "The number of deliveries."),
		required("failures", anyInteger, "The number of failures."),
		required("bytes", anyInteger, "The stored size."),
		required("stored_at", timeOrNull, "When the message was stored."),
		required("expires_at", timeOrNull, "When the mailbox deletes the message."),
		optional("until", timeType, "When the delay or the lease ends."),
		optional("reason", anyString, "Why the message is a dead letter: failures, verdict, bad_seal or expired."),
		optional("first_failed_at", timeType, "The time of the first failure."),
		optional("last_failed_at", timeType, "The time of the last failure."),
		optional("last_error", object("LastError", "The reason with which a receiver last returned the message.",
			required("code", anyInteger, "The receiver's own code, or 0."),
			required("text", anyString, "The reason."),
			required("at", timeOrNull, "When the message was returned."),
			optional("unopened", unopenedType, ""),
		), ""),
		optional("unopened", unopenedType, ""),
	), allOptional(contentFields)...)...)

var storedListType = object("StoredList", "One page of the messages in a mailbox.",
	kind("StoredList"), mailboxField, items(storedItemType, "The messages."),
	required("next", anyString, "The value of `after` for the next page, or 0 on the last page."),
)

var mailboxType = object("Mailbox", "A mailbox with its settings and message counts.",
	kind("Mailbox"),
	required("name", anyString, "The name of the mailbox."),
	required("id", anyString, "The ID of the mailbox, in hexadecimal."),
	optional("owner", anyString, "The principal that owns the mailbox."),
	required("group", anyInteger, "The mail group that stores the mailbox."),
	optional("settings", stringMap, "The settings. Here, ttl is named life, and backoff-max is named backoff-most."),
	required("ready", anyInteger, "The number of messages that can be delivered."),
	required("leased", anyInteger, "The number of messages that receivers have."),
	required("delayed", anyInteger, "The number of messages that are not due yet."),
	required("dead", anyInteger, "The number of dead letters."),
	optional("behind", anyInteger, "The number of messages that wait for an earlier one with the same ordering key."),
	optional("held_keys", anyInteger, "The number of ordering keys whose messages wait for a dead letter."),
	optional("retained", anyInteger, "The number of acknowledged messages that the mailbox retains."),
	required("expired", anyInteger, "The number of messages that have expired without an acknowledgement."),
	required("dropped", anyInteger, "The number of messages that were deleted to free space for newer ones."),
	required("unreadable", anyInteger, "The number of messages whose keys are lost. Only the owner can tell."),
	required("oldest_at", timeOrNull, "When the oldest message was stored, or null if there is none."),
	required("bytes", anyInteger, "The total size of the encrypted messages."),
	optional("retained_bytes", anyInteger, "The part of bytes that belongs to retained messages."),
	optional("upload_bytes", anyInteger, "The part of bytes that belongs to unfinished uploads."),
	required("disk_bytes", anyInteger, "The approximate disk space that the messages use on each node."),
	optional("prolonged", anyInteger, "The number of messages that the request has given a later expiry time."),
	optional("expire_earlier", anyInteger, "After a change of the TTL or with prolong, the number of waiting "+
		"messages that expire before the TTL has passed."),
	optional("rate_too_low", route.Bool, "Whether messages may expire before delivery-rate lets them be delivered."),
	optional("keys_from", timeType, "The date of keys that a wrong clock has dated in the future."),
	optional("keys_last_unsigned", route.Bool, "Whether senders ignore keys-last=ttl, which the owner has not signed."),
	optional("keys_until", timeType, "When sends begin to fail, if the owner has not renewed the keys for long."),
	optional("life_unsigned", route.Bool, "Whether senders ignore a TTL above 14 days that the owner has not signed."),
	optional("receipts_unsigned", route.Bool, "Whether receivers ignore receipts=signed, because the owner's current "+
		"key has not signed it."),
	optional("labels", stringMap, "The labels, which the owner has signed."),
	optional("labels_error", anyString, "The error code, if the labels could not be read or verified."),
)

var probeType = object("Probe", "The answer to a probe.", required("ok", route.Bool, "It is always true."))
