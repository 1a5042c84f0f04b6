package sqs

import "strings"

// targetPrefix precedes the name of the action in the header X-Amz-Target.
const targetPrefix = "AmazonSQS."

// The limits of a request's body.
const (
	// smallBody takes nothing from the backend's memory budget.
	smallBody = 16 << 10
	// mediumBody has room for the most tags, with every character escaped.
	mediumBody = 256 << 10
	// largeBody has room for 1 MiB of messages, with every byte escaped.
	largeBody = 8 << 20
)

// action is one action of the SQS API. It has either serve or refused.
type action struct {
	name    string
	maxBody int64
	serve   func(body []byte) (handler, error)
	refused string // what to do instead
}

// handler runs an action whose input has been decoded.
type handler func(*call) (output any, err error)

// What to do instead of the actions that are refused.
const (
	useGrants    = "Permissions are grants: sealmq grant add SUBJECT ACTIONS MAILBOX"
	moveMessages = "Receive the messages from the dead-letter queue, send them to their queue, and then delete them"
)

// actions has every action of Amazon's API.
var actions = []action{
	{name: "AddPermission", maxBody: mediumBody, refused: useGrants},
	{name: "CancelMessageMoveTask", maxBody: mediumBody, refused: moveMessages},
	{name: "ChangeMessageVisibility", maxBody: mediumBody, serve: typed((*call).changeMessageVisibility)},
	{name: "ChangeMessageVisibilityBatch", maxBody: mediumBody, serve: typed((*call).changeMessageVisibilityBatch)},
	{name: "CreateQueue", maxBody: mediumBody, serve: typed((*call).createQueue)},
	{name: "DeleteMessage", maxBody: mediumBody, serve: typed((*call).deleteMessage)},
	{name: "DeleteMessageBatch", maxBody: mediumBody, serve: typed((*call).deleteMessageBatch)},
	{name: "DeleteQueue", maxBody: mediumBody, serve: typed((*call).deleteQueue)},
	{name: "GetQueueAttributes", maxBody: mediumBody, serve: typed((*call).getQueueAttributes)},
	{name: "GetQueueUrl", maxBody: mediumBody, serve: typed((*call).getQueueURL)},
	{name: "ListDeadLetterSourceQueues", maxBody: mediumBody, serve: typed((*call).listDeadLetterSourceQueues)},
	{name: "ListMessageMoveTasks", maxBody: mediumBody, refused: moveMessages},
	{name: "ListQueueTags", maxBody: mediumBody, serve: typed((*call).listQueueTags)},
	{name: "ListQueues", maxBody: mediumBody, serve: typed((*call).listQueues)},
	{name: "PurgeQueue", maxBody: mediumBody, serve: typed((*call).purgeQueue)},
	{name: "ReceiveMessage", maxBody: smallBody, serve: typed((*call).receiveMessage)},
	{name: "RemovePermission", maxBody: mediumBody, refused: useGrants},
	{name: "SendMessage", maxBody: largeBody, serve: typed((*call).sendMessage)},
	{name: "SendMessageBatch", maxBody: largeBody, serve: typed((*call).sendMessageBatch)},
	{name: "SetQueueAttributes", maxBody: mediumBody, serve: typed((*call).setQueueAttributes)},
	{name: "StartMessageMoveTask", maxBody: mediumBody, refused: moveMessages},
	{name: "TagQueue", maxBody: mediumBody, serve: typed((*call).tagQueue)},
	{name: "UntagQueue", maxBody: mediumBody, serve: typed((*call).untagQueue)},
}

// unknownAction stands for every target that is not in the table. Its name is what metrics show.
var unknownAction = action{name: "unknown", maxBody: mediumBody}

// actionOf returns the action that the value of an X-Amz-Target header names.
func actionOf(target string) *action {
	if name, ok := strings.CutPrefix(target, targetPrefix); ok {
		for i := range actions {
			if actions[i].name == name {
				return &actions[i]
			}
		}
	}
	return &unknownAction
}

// decode decodes the action's input.
func (a *action) decode(body []byte) (handler, error) {
	switch {
	case a.serve != nil:
		return a.serve(body)
	case a.refused != "":
		return nil, errUnsupportedOperation.errorf("the SealMQ sidecar does not support %s. %s", a.name, a.refused)
	}
	return nil, errInvalidAction.errorf("the header X-Amz-Target names no action of SQS that the sidecar knows")
}

// typed turns the method of an action into the serve function of its row.
func typed[In, Out any](method func(*call, *In) (Out, error)) func([]byte) (handler, error) {
	return func(body []byte) (handler, error) {
		in := new(In)
		if err := decode(body, in); err != nil {
			return nil, err
		}
		return func(c *call) (any, error) { return method(c, in) }, nil
	}
}
