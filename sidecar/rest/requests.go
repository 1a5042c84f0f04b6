package rest

// This file describes what requests can contain. The options of a message are in options.go.

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/schema"
	"github.com/sealmq/sealmq/manage/parse"
	"github.com/sealmq/sealmq/sidecar/route"
	"github.com/sealmq/sealmq/wire"
)

// The limits of a request.
const (
	maxMessages     = 100 // in a batch, a receive or a page of peek
	maxBatchBytes   = 8 << 20
	maxHandles      = 1000
	maxHandleBytes  = 128
	maxHandlesBytes = 256 << 10
	maxWait         = time.Minute
	maxReplyWait    = 10 * time.Minute
)

// text returns the type of a string of 1 to maxBytes bytes. check may be nil.
func text(maxBytes int64, check func(string) error) *route.Type {
	t := &route.Type{Kind: route.String, Min: 1, Max: maxBytes}
	if check != nil {
		t.Parse = func(s string) (int64, error) { return 0, check(s) }
	}
	return t
}

func integer(least, most int64) *route.Type {
	return &route.Type{Kind: route.Integer, Min: least, Max: most}
}

func sequenceNumber(least int64) *route.Type {
	return &route.Type{Kind: route.Integer, Min: least, Max: math.MaxInt64, AlsoString: true}
}

// seqText is a sequence number in a JSON body, as answers have it.
var seqText = &route.Type{Kind: route.String, Min: 1, Max: 19, Parse: func(s string) (int64, error) {
	seq, err := strconv.ParseInt(s, 10, 64)
	if err != nil || seq < 1 {
		return 0, errors.New("must be a sequence number")
	}
	return seq, nil
}}

// instant is the type of a time. Its value is in Unix milliseconds.
var instant = &route.Type{Kind: route.String, Min: 1, Max: 64, Parse: func(s string) (int64, error) {
	t, err := time.Parse(time.RFC3339Nano, s)
	if err != nil {
		return 0, errors.New("must be a time with its zone, in the format of RFC 3339")
	}
	return t.UnixMilli(), nil
}}

// duration returns the type of a duration between two limits, in the syntax of the command line.
func duration(least, most time.Duration) *route.Type {
	wrong := fmt.Errorf("must be a duration from %s to %s, with its unit", durationText(least), durationText(most))
	return &route.Type{Kind: route.String, Min: 1, Max: 32, Parse: func(s string) (int64, error) {
		d, err := parse.Delay(s)
		if err != nil || d < least || d > most {
			return 0, wrong
		}
		return int64(d), nil
	}}
}

func durationText(d time.Duration) string {
	for _, unit := range []struct {
		length time.Duration
		name   string
	}{{parse.Day, "d"}, {time.Hour, "h"}, {time.Minute, "m"}} {
		if d > 0 && d%unit.length == 0 {
			return fmt.Sprintf("%d%s", d/unit.length, unit.name)
		}
	}
	return d.String()
}

// grammar returns the type of a name that check accepts.
func grammar(check func(string) error, wrong string) *route.Type {
	return text(wire.NameBytes, func(s string) error {
		if check(s) != nil {
			return errors.New(wrong)
		}
		return nil
	})
}

// checkOwner also refuses a pattern and a list, which would match no owner.
func checkOwner(name string) error {
	if strings.ContainsAny(name, "*>,") {
		return wire.ErrText
	}
	return wire.CheckPrincipal(name)
}

const nameDoc = "A name consists of dot-separated parts of a-z, 0-9, - and _, such as team.orders."

var (
	nameType    = grammar(wire.CheckName, "is not the name of a mailbox")
	mailboxName = route.Required("name", nameType, "The mailbox. "+nameDoc)

	mailboxOrPattern = route.Required("name", grammar(wire.CheckPattern, "is not a mailbox name or a pattern"),
		"The mailbox, or a wildcard pattern such as team.* or team.%3E for `team.>`. "+nameDoc)

	topicParam = route.Required("pattern", grammar(wire.CheckPattern, "is not a mailbox name or a pattern"),
		"The topic: a wildcard pattern such as orders.*.audit, or orders.created.%3E for `orders.created.>`. "+nameDoc)
	ownerType  = grammar(checkOwner, "is not the name of a service")
	ownersType = &route.Type{Kind: route.List, Elem: ownerType, Max: wire.FanoutMailboxes}

	handleType  = text(maxHandleBytes, nil)
	handleParam = route.Required("handle", handleType, "The handle of a received message. It begins with `h1.`.")
	seqParam    = route.Required("seq", sequenceNumber(1), "The sequence number of a message, such as 17.")
	digestParam = route.Optional("digest", text(64, nil), "The digest with which the message was listed. If the "+
		"cluster has another message under the sequence number, the code is not_found.")

	leaseField = route.Optional("lease", duration(client.MinLease, client.MaxLease),
		"How long from now the messages stay hidden from other receivers, from 1s to 12h. The default is the "+
			"mailbox's lease setting.")
)

var receiveParams = []route.Field{
	route.Optional("wait", duration(0, maxWait),
		"How long to wait for the first message, up to 1m, such as 20s. By default, the request does not wait."),
	route.Optional("max", integer(1, maxMessages), "The maximum number of messages. The default is 1."),
	leaseField,
	route.Optional("per_key", integer(1, maxMessages), "The maximum number of messages with the same ordering key. "+
		"The default is 1. Handle such messages in their order, and stop at the first one that fails."),
	expiredParam,
}

var expiredParam = route.Optional("expired", route.Bool,
	"With true, requeued dead letters are delivered even if they expired more than 14 days ago, or if their sender "+
		"chose a shorter TTL that has passed.")

var sendParams = fields(route.Optional("timeout", duration(time.Millisecond, maxReplyWait),
	"How long the send may wait for the cluster, up to 10m. For a streamed body, it applies to each piece. The "+
		"default is the sidecar's --timeout."))

var timeoutParam = route.Optional("timeout", duration(time.Second, maxReplyWait),
	"How long the send and the wait for the reply may take together, from 1s to 10m. The default is the sidecar's "+
		"--timeout.")

var (
	stateType  = route.Enum(strings.Split(parse.StateNames, ", ")...)
	statesType = &route.Type{Kind: route.List, Elem: stateType, Min: 1, Max: int64(len(stateType.Enum))}
)

func statesOf(list *route.Value) (states []client.MessageState) {
	for _, state := range list.Items() {
		states = append(states, client.MessageState(state.Text()))
	}
	return states
}

var peekParams = []route.Field{
	route.Optional("state", statesType, "List only messages in these states, such as delayed,dead."),
	route.Optional("after", sequenceNumber(0),
		"Start after this sequence number. To get the next page, pass the value of `next`."),
	route.Optional("max", integer(1, maxMessages), "The maximum number of messages. The default is 10."),
	route.Optional("metadata", route.Bool, "With true, the messages are not decrypted, and only metadata is listed."),
}

// handlesBody describes the body of ack, nack or extend.
func handlesBody(name string, options ...route.Field) *route.Body {
	handles := route.Required("handles", &route.Type{Kind: route.List, Elem: handleType, Min: 1, Max: maxHandles},
		`The handles of 1 to 1,000 received messages, such as ["h1.AAAA"].`)
	return &route.Body{
		Type:     &route.Type{Kind: route.Object, Name: name, Fields: append(fields(handles), options...)},
		MaxBytes: maxHandlesBytes,
		Doc:      `Up to 1,000 handles in up to 256 KiB of JSON, such as {"handles":["h1.AAAA"]}.`,
	}
}

var nackFields = []route.Field{
	route.Optional("delay", duration(0, client.MaxDelay), "Deliver the messages again after this time, up to 12h."),
	route.Optional("fail", route.Bool, "With true, a failure is counted. At the mailbox's failures setting, a message "+
		"moves to the dead-letter queue. Without a delay, it waits for the mailbox's backoff."),
	route.Optional("final", route.Bool, "With true, the messages move to the dead-letter queue immediately."),
	route.Optional("release", route.Bool, "With true, this delivery does not count as an attempt."),
	reasonField,
}

var reasonField = route.Optional("reason", text(8<<10, nil), "Why the messages are returned. The first 510 bytes are "+
	"encrypted and stored as their last error.")

var batchType = &route.Type{Kind: route.Object, Name: "BatchRequest", Fields: fields(
	route.Required("messages", &route.Type{Kind: route.List, Elem: outgoingType, Min: 1, Max: maxMessages},
		`1 to 100 messages, such as [{"text":"hello"}].`),
)}

var outgoingType = &route.Type{
	Kind: route.Object, Name: "OutgoingMessage", Doc: "A message has either a body or a text.",
	Fields: append(fields(
		route.Optional("body", &route.Type{Kind: route.Bytes, Max: envelope.MaxBodyBytes},
			"The body in base64, up to 1 MiB. For a body that is text, you can use the field text instead."),
		route.Optional("text", &route.Type{Kind: route.String, Max: envelope.MaxBodyBytes},
			"The body as a string, up to 1 MiB. It is sent in UTF-8. To send JSON, encode it as a string first."),
	), optionFields...),
}

var mailboxSpecType = &route.Type{Kind: route.Object, Name: "MailboxRequest", Fields: fields(
	route.Optional("settings", &route.Type{Kind: route.Object, Fields: settingFields()},
		`The settings as strings, such as {"ttl":"7d","failures":"5"}.`),
	route.Optional("signed", route.Bool, "With true, senders must sign each message, so that the mailbox's own keys "+
		"cannot forge one. This can be chosen only when the mailbox is created."),
	route.Optional("prolong", route.Bool, "With true, the waiting messages get the TTL too, if they then expire "+
		"later. None outlives the expiry time that its sender has sealed."),
)}

// settingFields has both spellings of a setting, so that a client can send back the settings of an answer.
func settingFields() (all []route.Field) {
	for _, s := range schema.Settings {
		for _, name := range slices.Compact([]string{s.Name, s.OutputName()}) {
			all = append(all, route.Optional(name, text(64, nil), ""))
		}
	}
	return all
}
