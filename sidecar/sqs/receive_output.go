package sqs

import (
	"crypto/md5"
	"encoding/base64"
	"encoding/hex"
	"slices"
	"strconv"
	"strings"

	"github.com/sealmq/sealmq/client"
)

// systemAttributes are the system attributes that a receiver can ask for. One whose value is empty is left out.
var systemAttributes = []systemAttribute{
	{"SenderId", func(m *described) string { return m.origin.sender }},
	{"SentTimestamp", func(m *described) string {
		if m.fifo { // Amazon resets the time when it moves a message between FIFO queues
			return strconv.FormatInt(m.SentAt.UnixMilli(), 10)
		}
		return strconv.FormatInt(m.origin.sentMillis, 10)
	}},
	{"ApproximateReceiveCount", func(m *described) string { return strconv.Itoa(m.origin.receives + m.Attempt) }},
	{"ApproximateFirstReceiveTimestamp", func(m *described) string {
		return strconv.FormatInt(m.origin.firstReceiveMillis, 10)
	}},
	{"SequenceNumber", func(m *described) string {
		if !m.fifo {
			return ""
		}
		return sequenceNumber(m.Seq)
	}},
	{"MessageDeduplicationId", func(m *described) string {
		if m.fifo && m.origin.source != "" {
			return messageID(m.origin.id)
		}
		return m.content.headers[headerDedup]
	}},
	{"MessageGroupId", func(m *described) string { return m.group }},
	{traceAttribute, func(m *described) string { return m.content.headers[headerTrace] }},
	{"DeadLetterQueueSourceArn", func(m *described) string { return m.sourceARN }},
	{"SealMQAfterGap", func(m *described) string { // A sender could forge a message attribute.
		if !m.AfterGap {
			return ""
		}
		return "true"
	}},
}

type systemAttribute struct {
	name  string
	value func(*described) string
}

// described is a message with all that its system attributes need.
type described struct {
	*incoming
	fifo      bool
	sourceARN string
	group     string
}

// selection is the attributes that a receiver has asked for.
type selection struct {
	system []systemAttribute
	names  []string // of message attributes, with wildcards
	xml    bool     // the answer will be XML

	inboxKey bool
}

func (c *call) newSelection(in *receiveMessageInput) (s selection, err error) {
	s.names = in.MessageAttributeNames
	s.inboxKey = slices.Contains(s.names, inboxKeyAttribute) || c.inboxKeys && slices.ContainsFunc(s.names, isAll)
	asked := slices.Concat(in.AttributeNames, in.MessageSystemAttributeNames)
	for _, name := range asked {
		named := func(a systemAttribute) bool { return a.name == name }
		if isAll(name) || slices.ContainsFunc(systemAttributes, named) {
			continue
		}
		// Amazon's model also allows the names of queue attributes here, which no message has.
		if _, err := attributeNamed(name); err != nil {
			return s, errInvalidAttributeName.errorf("%s is not a system attribute of a message. Ask for a message "+
				"attribute with MessageAttributeNames", shown(name))
		}
	}
	all := slices.ContainsFunc(asked, isAll)
	for _, a := range systemAttributes {
		if all || slices.Contains(asked, a.name) {
			s.system = append(s.system, a)
		}
	}
	return s, nil
}

// isAll accepts any case, as Amazon does. Celery sends "ALL".
func isAll(name string) bool { return strings.EqualFold(name, "All") || name == ".*" || name == "*" }

// wants reports whether the receiver has asked for a message attribute.
func (s selection) wants(attribute string) bool {
	return slices.ContainsFunc(s.names, func(name string) bool {
		prefix, wildcard := strings.CutSuffix(name, ".*")
		return name == attribute || isAll(name) || wildcard && strings.HasPrefix(attribute, prefix)
	})
}

// encodeMessages returns the output of ReceiveMessage. It copies each body once.
func (c *call) encodeMessages(q *queue, messages []incoming, wanted selection) rawJSON {
	size := 0
	for i := range messages {
		size += 512 + len(messages[i].content.body)*9/8
	}
	b := append(make([]byte, 0, size), `{"Messages":[`...)
	wanted.xml = c.xml
	m := &described{fifo: q.fifo}
	for i := range messages {
		m.incoming, m.sourceARN, m.group = &messages[i], "", messages[i].content.headers[headerGroup]
		if m.group == "" && q.fifo {
			m.group = deriveGroup(m.incoming, messages)
		}
		if m.origin.source != "" {
			m.sourceARN = c.arn(m.origin.source)
		}
		b = append(append(b, `{"MessageId":"`...), messageID(m.origin.id)...)
		b = appendReceipt(append(b, `","ReceiptHandle":"`...), q.mailbox, m.handle)
		b = append(appendContent(append(b, `",`...), m.incoming, wanted), ',')
		b = append(appendSystemAttributes(b, m, wanted), ',')
	}
	return append(closeJSON(b, ']'), '}')
}

// deriveGroup returns a MessageGroupId for a message that another client has sent to a FIFO queue without one, because
// FIFO consumers such as Spring's fail without it. They handle the groups of an answer in parallel, so all messages of
// the answer that have the same ordering key must get the same ID.
func deriveGroup(m *incoming, answer []incoming) string {
	if hash, ordered := m.OrderKeyHash(); ordered {
		for i := range answer {
			group := answer[i].content.headers[headerGroup]
			if other, _ := answer[i].OrderKeyHash(); other == hash && group != "" {
				return group
			}
		}
	}
	return nameGroup(m.Message, m.origin.id)
}

// nameGroup returns the MessageGroupId of a message that has no header for it. id is its MessageId.
func nameGroup(m *client.Message, id client.MessageID) string {
	if hash, ordered := m.OrderKeyHash(); ordered {
		return hex.EncodeToString(hash[:])
	}
	return messageID(id)
}

// closeJSON ends an object or a list whose members are each followed by a comma.
func closeJSON(b []byte, end byte) []byte {
	if b[len(b)-1] == ',' {
		b = b[:len(b)-1]
	}
	return append(b, end)
}

// appendContent appends the members for the body and the message attributes. A body that is not text is written in
// base64. The attribute that says so is added even if the receiver has not asked for it.
func appendContent(b []byte, in *incoming, wanted selection) []byte {
	m := &in.content
	attributes := m.attributes(wanted.wants)
	if wanted.inboxKey {
		attributes = attributes.with(inboxKeyAttribute, attributeOf(in.InboxKey(), ""))
	}
	if wanted.xml {
		attributes.fitToXML()
	}
	var sum [md5.Size]byte
	if b = append(b, `"Body":`...); isText(m.body) {
		b, sum = appendQuoted(b, m.body), md5.Sum(m.body)
	} else {
		start := len(b) + 1
		b = base64.StdEncoding.AppendEncode(append(b, '"'), m.body)
		sum = md5.Sum(b[start:])
		b = append(b, '"')
		attributes = attributes.with(fieldEncoding, attributeOf(encodingBase64, ""))
	}
	b = append(hex.AppendEncode(append(b, `,"MD5OfBody":"`...), sum[:]), '"')
	if len(attributes) == 0 {
		return b
	}
	b = appendQuoted(append(b, `,"MD5OfMessageAttributes":`...), attributes.checksum())
	b = append(b, `,"MessageAttributes":{`...)
	for name, v := range attributes {
		b = appendQuoted(append(appendQuoted(b, name), `:{"DataType":`...), v.DataType)
		if v.baseType() == typeBinary {
			b = append(base64.StdEncoding.AppendEncode(append(b, `,"BinaryValue":"`...), v.BinaryValue), '"')
		} else {
			b = appendQuoted(append(b, `,"StringValue":`...), v.StringValue)
		}
		b = append(b, "},"...)
	}
	return closeJSON(b, '}')
}

// appendSystemAttributes appends the last member of a message, and ends the message.
func appendSystemAttributes(b []byte, m *described, wanted selection) []byte {
	if len(wanted.system) > 0 {
		b = append(b, `"Attributes":{`...)
		for _, a := range wanted.system {
			if value := a.value(m); value != "" {
				b = append(appendQuoted(append(appendQuoted(b, a.name), ':'), value), ',')
			}
		}
		b = closeJSON(b, '}')
	}
	return closeJSON(b, '}')
}
