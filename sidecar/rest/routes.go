package rest

import (
	"net/http"

	"github.com/sealmq/sealmq/sidecar/route"
)

const apiDoc = "The sidecar holds the identity of one service. It encrypts the messages that the service sends, and " +
	"decrypts those that it receives. Later versions may add routes, options, fields and error codes. Limits on the " +
	"length of a string count bytes."

func (s *server) table() *route.Table {
	return &route.Table{
		Title: "SealMQ sidecar", Version: "1", Doc: apiDoc, Server: "http://127.0.0.1:7480",
		HeaderPrefix: "Sealmq-", Problems: statusDocs,
		Authorize: s.authorize, ReadBody: s.backend.ReadBody, Explain: explain,
		Routes: s.routes(),
	}
}

func (s *server) routes() []route.Route {
	return []route.Route{{
		ID: "send", Method: http.MethodPost, Path: "/v1/mailboxes/{name}/messages", Handle: s.send,
		Summary: "Send a message",
		Doc:     "The answer comes when a majority of replicas has the message on disk.",
		InPath:  fields(mailboxName), InQuery: sendParams, InHeader: sendHeaders,
		Body: &route.Body{Optional: true, Doc: "The body of the message, as any bytes. The header Content-Type " +
			"becomes its content type. A body above 1 MiB is streamed, and needs the mailbox setting opens=large."},
		Answers: ok(sentType, "The message is stored."),
	}, {
		ID: "sendBatch", Method: http.MethodPost, Path: "/v1/mailboxes/{name}/batch", Handle: s.sendBatch,
		Summary: "Send several messages",
		Doc:     "A batch is not atomic: each message has its own result. " + listDoc,
		InPath:  fields(mailboxName), InQuery: sendParams, InHeader: fields(ownerField),
		Body: &route.Body{Type: batchType, MaxBytes: maxBatchBytes,
			Doc: `Up to 100 messages in up to 8 MiB of JSON, such as {"messages":[{"text":"hello"}]}.`},
		Answers: results(sentListType),
	}, {
		ID: "publish", Method: http.MethodPost, Path: "/v1/topics/{pattern}/messages", Handle: s.publish,
		Summary: "Publish a message to a topic",
		Doc: "A copy goes to every matching mailbox to which this service may send, if its owner has a signed title " +
			"for it, is named in " + ownerHeader + ", or is this service. Other mailboxes are skipped, which is no " +
			"failure. Nothing is sent if no mailbox matches (404), if all are skipped (409), or if more than 1,000 " +
			"match (413). Each recipient has its own result. One whose title or signed name has expired, or is " +
			"for another key, fails. " + listDoc,
		InPath: fields(topicParam), InQuery: sendParams, InHeader: publishHeaders,
		Body: &route.Body{Optional: true, Doc: "The body of the message, as any bytes up to 1 MiB. The header " +
			"Content-Type becomes its content type."},
		Answers: results(publishedType),
	}, {
		ID: "request", Method: http.MethodPost, Path: "/v1/mailboxes/{name}/request", Handle: s.request,
		Summary: "Send a request, and wait for its reply",
		Doc: "Any number of calls and sidecars may share the reply mailbox. If no reply arrives in time, the " +
			"status is 504, and the request may still be handled until it expires.",
		InPath: fields(mailboxName), InQuery: fields(timeoutParam), InHeader: requestHeaders,
		Body: &route.Body{Optional: true, Doc: "The body of the request, as any bytes up to 1 MiB. The header " +
			"Content-Type becomes its content type."},
		Answers: ok(replyType, "The reply, which is already acknowledged."),
	}, {
		ID: "receive", Method: http.MethodPost, Path: "/v1/mailboxes/{name}/receive", Handle: s.receive,
		Summary: "Receive messages",
		Doc:     "Each message is leased. It is delivered again unless it is acknowledged before its lease expires.",
		InPath:  fields(mailboxOrPattern), InQuery: receiveParams,
		Answers: ok(messageListType, "The messages. The list is empty if none has arrived in time."),
	}, {
		ID: "work", Method: http.MethodPost, Path: "/v1/mailboxes/{name}/work", Handle: s.work,
		Summary: "Run a worker",
		Doc: "The answer lasts for as long as the worker, and has a line for each job. Report the result of each job " +
			"with finishJobs. The sidecar extends the leases, and keeps ordering keys in order. If you close the " +
			"connection, that counts as a crash during the running jobs. End a worker with stopWorker instead.",
		InPath: fields(mailboxOrPattern), InQuery: workParams,
		Answers: []route.Answer{{Status: http.StatusOK, Type: workEventType, MediaType: linesMediaType,
			Doc: "One JSON document on each line."}},
	}, {
		ID: "finishJobs", Method: http.MethodPost, Path: "/v1/workers/{worker}/results", Handle: s.finishJobs,
		Summary: "Report the results of jobs",
		Doc:     "The sidecar settles the messages in the background. The request is safe to repeat.",
		InPath:  fields(workerParam), Body: jobResultsBody, Answers: ok(workerType, "The sidecar has the results."),
	}, {
		ID: "noteHeartbeat", Method: http.MethodPost, Path: "/v1/workers/{worker}/heartbeat", Handle: s.noteHeartbeat,
		Summary: "Say that the program of a worker runs",
		Doc: "Heartbeats are optional. After the first, a worker takes no jobs while it has had neither a heartbeat " +
			"nor a result for 10 seconds. Jobs that were written to its stream keep their leases.",
		InPath: fields(workerParam), Answers: ok(workerType, "The worker takes jobs."),
	}, {
		ID: "stopWorker", Method: http.MethodPost, Path: "/v1/workers/{worker}/stop", Handle: s.stopWorker,
		Summary: "Stop a worker gracefully",
		Doc: "No more jobs start. The stream ends when the running jobs have their results, or five seconds " +
			"after the grace period.",
		InPath: fields(workerParam), Answers: ok(workerType, "The stop has begun."),
	}, {
		ID: "ack", Method: http.MethodPost, Path: "/v1/ack", Handle: s.ack,
		Summary: "Acknowledge messages", Doc: "An acknowledged message is not delivered again. " + listDoc,
		Body: handlesBody("AckRequest"), Answers: results(ackListType),
	}, {
		ID: "nack", Method: http.MethodPost, Path: "/v1/nack", Handle: s.nack,
		Summary: "Return messages for redelivery",
		Doc:     "Without options, the messages are available at once, and no failure is counted. " + listDoc,
		Body:    handlesBody("NackRequest", nackFields...), Answers: results(ackListType),
	}, {
		ID: "extend", Method: http.MethodPost, Path: "/v1/extend", Handle: s.extend,
		Summary: "Extend the leases of messages", Doc: "The handles do not change. " + listDoc,
		Body: handlesBody("ExtendRequest", leaseField), Answers: results(ackListType),
	}, {
		ID: "reply", Method: http.MethodPost, Path: "/v1/messages/{handle}/reply", Handle: s.reply,
		Summary: "Reply to a received message",
		Doc: "The reply goes to the message's reply_to mailbox. It has the message's correlation ID, or its ID if it " +
			"has none. Reply before you acknowledge the message.",
		InPath: fields(handleParam), InQuery: sendParams, InHeader: replyHeaders,
		Body: &route.Body{Optional: true, Doc: "The body of the reply, as any bytes up to 1 MiB. The header " +
			"Content-Type becomes its content type."},
		Answers: ok(sentType, "The reply is stored."),
	}, {
		ID: "getBody", Method: http.MethodGet, Path: "/v1/messages/{handle}/body", Handle: s.body,
		Summary: "Download the body of a received message",
		Doc:     "The message must be leased. The lease of a large message is extended during the download.",
		InPath:  fields(handleParam), Answers: bodyAnswer,
	}, {
		ID: "peek", Method: http.MethodGet, Path: "/v1/mailboxes/{name}/messages", Handle: s.peek,
		Summary: "List messages without receiving them",
		Doc:     "Peeking takes no lease, counts no attempt, and hides nothing from receivers.",
		InPath:  fields(mailboxName), InQuery: peekParams,
		Answers: ok(storedListType, "One page of messages, in order of sequence number."),
	}, {
		ID: "peekBody", Method: http.MethodGet, Path: "/v1/mailboxes/{name}/messages/{seq}/body", Handle: s.peekBody,
		Summary: "Download the body of a message without receiving it",
		InPath:  fields(mailboxName, seqParam), InQuery: fields(digestParam), Answers: bodyAnswer,
	}, {
		ID: "deleteMessages", Method: http.MethodPost, Path: "/v1/mailboxes/{name}/messages/delete",
		Handle: s.deleteMessages, Summary: "Delete chosen messages",
		Doc: "Only the owner of the mailbox may do this, and the messages can be in any state. To find their " +
			"numbers, peek.",
		InPath: fields(mailboxName), Body: deleteMessagesBody,
		Answers: ok(messagesDeletedType, "The messages are deleted, except those in `leased`."),
	}, {
		ID: "replay", Method: http.MethodGet, Path: "/v1/mailboxes/{name}/replay", Handle: s.replay,
		Summary: "Read a mailbox like a log",
		Doc: "A replay leases and changes nothing. It has acknowledged messages only if the mailbox's setting keep " +
			"retains them. Where the cluster has removed messages, the code is position_gone.",
		InPath: fields(mailboxName), InQuery: replayParams, Answers: ok(replayedType, "One page of messages."),
	}, {
		ID: "requeueDead", Method: http.MethodPost, Path: "/v1/mailboxes/{name}/dead/requeue", Handle: s.requeueDead,
		Summary: "Move dead letters back into their mailbox", Doc: "To list them, peek with state=dead.",
		InPath: fields(mailboxName), Body: deadLettersBody, Answers: ok(deadMovedType, "They are ready again."),
	}, {
		ID: "discardDead", Method: http.MethodPost, Path: "/v1/mailboxes/{name}/dead/discard", Handle: s.discardDead,
		Summary: "Delete dead letters",
		InPath:  fields(mailboxName), Body: deadLettersBody, Answers: ok(deadMovedType, "They are deleted."),
	}, {
		ID: "retryNow", Method: http.MethodPost, Path: "/v1/mailboxes/{name}/retry", Handle: s.retryNow,
		Summary: "Retry messages now that wait for a backoff",
		Doc: "It also ends the delay of a nack, but not one that the sender has chosen. The messages keep their " +
			"attempts and failures.",
		InPath: fields(mailboxName), Body: retryBody, Answers: ok(retriedType, "They are ready."),
	}, {
		ID: "cancelScheduled", Method: http.MethodPost, Path: "/v1/mailboxes/{name}/scheduled/cancel",
		Handle: s.cancelScheduled, Summary: "Cancel delayed messages before they are due",
		Doc: "To list them, peek with state=delayed. Their idempotency keys stay used, and a restore can bring them " +
			"back.",
		InPath: fields(mailboxName), Body: cancelBody, Answers: ok(cancelledType, "They are deleted."),
	}, {
		ID: "ensureMailbox", Method: http.MethodPut, Path: "/v1/mailboxes/{name}", Handle: s.ensureMailbox,
		Summary: "Create a mailbox, or change its settings",
		Doc:     "The request is idempotent. Settings that it does not name keep their values.",
		InPath:  fields(mailboxName),
		Body: &route.Body{Type: mailboxSpecType, MaxBytes: 8 << 10, Optional: true,
			Doc: `The settings, such as {"settings":{"lease":"1m"}}.`},
		Answers: []route.Answer{
			{Status: http.StatusOK, Type: mailboxType, Doc: "The mailbox existed, and now has the settings."},
			{Status: http.StatusCreated, Type: mailboxType, Doc: "The mailbox was created."},
		},
	}, {
		ID: "showMailbox", Method: http.MethodGet, Path: "/v1/mailboxes/{name}", Handle: s.showMailbox,
		Summary: "Show a mailbox", InPath: fields(mailboxName),
		Answers: ok(mailboxType, "The mailbox, with its settings and message counts."),
	}, {
		ID: "listMailboxes", Method: http.MethodGet, Path: "/v1/mailboxes", Handle: s.listMailboxes,
		Summary: "List mailboxes", InQuery: listParams, Answers: ok(mailboxListType, "One page of mailboxes."),
	}, {
		ID: "purgeMailbox", Method: http.MethodPost, Path: "/v1/mailboxes/{name}/purge", Handle: s.purgeMailbox,
		Summary: "Delete the messages of a mailbox", Doc: "Messages that arrive during the request stay.",
		InPath: fields(mailboxName), Body: purgeBody, Answers: ok(purgedType, "The messages are deleted."),
	}, {
		ID: "deleteMailbox", Method: http.MethodDelete, Path: "/v1/mailboxes/{name}", Handle: s.deleteMailbox,
		Summary: "Delete a mailbox with all its messages", InPath: fields(mailboxName),
		Answers: ok(doneType, "The mailbox is deleted."),
	}, {
		ID: "showLastRestore", Method: http.MethodGet, Path: "/v1/restore", Handle: s.showLastRestore,
		Summary: "Show the newest restore of the cluster",
		Doc:     "Store the incarnation, and compare it from time to time. A higher one means a restore.",
		Answers: ok(lastRestoreType, "The incarnation of the cluster, and the restore that began it."),
	}, {
		ID: "live", Method: http.MethodGet, Path: "/livez", Handle: s.live, Public: true,
		Summary: "Liveness probe", Answers: ok(probeType, "The sidecar is running."),
	}, {
		ID: "ready", Method: http.MethodGet, Path: "/readyz", Handle: s.ready, Public: true,
		Summary: "Readiness probe", Answers: ok(probeType, "The sidecar can use the cluster, and is not stopping."),
	}, {
		ID: "metrics", Method: http.MethodGet, Path: "/metrics", Handle: s.serveMetrics,
		Summary: "Metrics",
		Answers: []route.Answer{{Status: http.StatusOK, MediaType: "text/plain", Doc: "Metrics for Prometheus."}},
	}, {
		ID: "openapi", Method: http.MethodGet, Path: "/v1/openapi.json", Handle: serveFile(OpenAPI),
		Summary: "The description of this API",
		Answers: ok(&route.Type{Kind: route.Object}, "This file."),
	}}
}

func fields(all ...route.Field) []route.Field { return all }

func ok(t *route.Type, doc string) []route.Answer {
	return []route.Answer{{Status: http.StatusOK, Type: t, Doc: doc}}
}

const listDoc = "If all items fail for the same cause, the answer is that error."

// results describes the answers of a request with several items; see [tally].
func results(t *route.Type) []route.Answer {
	return []route.Answer{
		{Status: http.StatusOK, Type: t, Doc: "Every item has succeeded."},
		{Status: http.StatusMultiStatus, Type: t, Doc: "Some items have failed. Check each of them."},
	}
}

var bodyAnswer = []route.Answer{{
	Status: http.StatusOK, MediaType: bodyMediaType,
	Doc: "The body. If fewer bytes arrive than Content-Length says, the download has failed: discard them.",
}}
