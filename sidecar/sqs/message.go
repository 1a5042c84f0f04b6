package sqs

import (
	"encoding/base64"
	"encoding/hex"
	"maps"
	"strings"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/sqsgroup"
	"github.com/sealmq/sealmq/internal/tracecontext"
	"github.com/sealmq/sealmq/wire"
)

// A message attribute is the header of the same name. These headers carry the rest of an SQS message. Their names have
// a colon, which the name of an attribute cannot have.
const (
	headerPrefix = "sqs:"
	headerType   = headerPrefix + "type:" // followed by the name of an attribute whose data type is not String
	headerGroup  = sqsgroup.Header
	headerDedup  = headerPrefix + "deduplication-id"
	headerTrace  = headerPrefix + "trace"
)

// inboxKeyAttribute is the message attribute with [client.Message.InboxKey]. It is no system attribute, because the SDK
// for Java drops those that it does not know. No sidecar of any version returns a header with its prefix as an
// attribute, so no sender can forge it.
const inboxKeyAttribute = headerPrefix + "inbox-key"

// These message attributes stand for parts of a SealMQ message that SQS does not have, in both directions.
const (
	fieldEncoding    = "sealmq.encoding" // "base64" if the body is not text
	fieldContentType = "sealmq.content-type"
	fieldReplyTo     = "sealmq.reply-to"
	fieldCorrelation = "sealmq.correlation"

	encodingBase64 = "base64"
	maxField       = 255 // bytes of a content type or a correlation id
)

func isFieldAttribute(name string) bool {
	return name == fieldEncoding || name == fieldContentType || name == fieldReplyTo || name == fieldCorrelation
}

// isTraceAttribute reports whether an attribute has the W3C trace context. It counts towards no limit of SQS, so that a
// receiver can send a message again with all the attributes that it got.
func isTraceAttribute(name string) bool {
	return name == tracecontext.ParentHeader || name == tracecontext.StateHeader
}

func withoutTrace(headers client.Headers) client.Headers {
	rest := maps.Clone(headers)
	maps.DeleteFunc(rest, func(name, _ string) bool { return isTraceAttribute(strings.TrimPrefix(name, headerType)) })
	return rest
}

// trimTrace leaves out what does not fit of the trace, if the other headers need no wrapper.
func trimTrace(headers client.Headers) client.Headers {
	rest := withoutTrace(headers)
	if envelope.CheckHeaders(headers) == nil || envelope.CheckHeaders(rest) != nil {
		return headers
	}
	return tracecontext.FromMessage(headers).AddTo(rest)
}

// content is what a sender puts into a message. Its headers may be larger than those of a SealMQ message.
type content struct {
	body        []byte
	headers     client.Headers
	contentType string
	replyTo     string
	correlation []byte
}

// contentOf returns the content of a received message, and shares memory with it. After an error, the content is that
// of the message with its wrapper still on.
func contentOf(m *client.Message) (content, error) {
	c := content{m.Body, m.Headers, m.ContentType, m.ReplyTo, m.Correlation}
	if m.ContentType != wrapperType {
		return c, nil
	}
	return unwrap(c)
}

// HeadersOf returns the headers of any received message, including those in its wrapper. It fails if the message has a
// wrapper that it cannot read.
func HeadersOf(m *client.Message) (client.Headers, error) {
	c, err := contentOf(m)
	return c.headers, err
}

// fit wraps the body if the headers do not fit into a message. The trace is then also outside the wrapper, where every
// receiver finds it. If the trace makes the message too large, it is kept only as far as the headers have room.
func (c content) fit() (content, error) {
	if c.contentType != wrapperType && envelope.CheckHeaders(c.headers) == nil {
		return c, nil
	}
	trace := tracecontext.FromMessage(c.headers)
	fitted, err := wrap(c)
	if err != nil {
		rest := withoutTrace(c.headers)
		if len(rest) == len(c.headers) {
			return c, err
		}
		c.headers = rest
		if fitted, err = c.fit(); err != nil {
			return c, err
		}
	}
	fitted.headers = trace.AddTo(fitted.headers)
	return fitted, nil
}

// seal returns the body and the options with which to send the content, apart from its reply-to mailbox. Content
// without a traceparent of its own gets the inherited trace, if there is room.
func (c content) seal(inherited tracecontext.Trace) (body []byte, opts []client.SendOption, err error) {
	_, traced := c.headers[tracecontext.ParentHeader]
	if c, err = c.fit(); err != nil {
		return nil, nil, err
	}
	if !traced {
		c.headers = inherited.AddTo(c.headers)
	}
	if len(c.headers) > 0 {
		opts = append(opts, client.WithHeaders(c.headers))
	}
	if c.contentType != "" {
		opts = append(opts, client.ContentType(c.contentType))
	}
	if len(c.correlation) > 0 {
		opts = append(opts, client.Correlation(c.correlation))
	}
	return c.body, opts, nil
}

// setHeader sets a header, unless value is empty.
func (c *content) setHeader(name, value string) {
	if value == "" {
		return
	}
	if c.headers == nil {
		c.headers = client.Headers{}
	}
	c.headers[name] = value
}

// inheritTrace gives a message without a trace header that of its HTTP request, unless it would then need a wrapper.
func (c *content) inheritTrace(trace string) {
	if trace == "" || c.headers[headerTrace] != "" {
		return
	}
	c.setHeader(headerTrace, trace)
	if envelope.CheckHeaders(c.headers) != nil {
		delete(c.headers, headerTrace)
	}
}

// setAttributes adds attributes that have been checked.
func (c *content) setAttributes(all messageAttributes) error {
	for name, v := range all {
		if name == inboxKeyAttribute { // A consumer has forwarded what it got, but the new message has its own key.
			continue
		}
		if isFieldAttribute(name) {
			if err := c.setField(name, &v); err != nil {
				return err
			}
			continue
		}
		if v.baseType() == typeBinary {
			v.StringValue = base64.StdEncoding.EncodeToString(v.BinaryValue)
		}
		c.setHeader(name, v.StringValue)
		if v.DataType != typeString {
			c.setHeader(headerType+name, v.DataType)
		}
	}
	return nil
}

func (c *content) setField(name string, v *attributeValue) error {
	var ok bool
	var wanted string
	switch s := v.StringValue; name {
	case fieldEncoding:
		body, err := base64.StdEncoding.AppendDecode(nil, c.body)
		c.body, ok, wanted = body, s == encodingBase64 && err == nil, `the String "base64", with a body in base64`
	case fieldContentType:
		c.contentType, ok, wanted = s, s != "" && isContentType(s), "a String of at most 255 ASCII characters"
	case fieldReplyTo:
		c.replyTo, ok, wanted = s, wire.CheckName(s) == nil, "a String with the name of a mailbox"
	case fieldCorrelation:
		c.correlation = v.BinaryValue
		ok, wanted = s == "" && len(v.BinaryValue) <= maxField, "Binary, with at most 255 bytes"
	}
	if !ok {
		return errInvalidParameterValue.errorf("the attribute %s must be %s", name, wanted)
	}
	return nil
}

func isContentType(s string) bool { return len(s) <= maxField && isPrintable(s, ' ') }

// attributes returns the message attributes that a receiver has asked for, or nil. Headers from other clients are
// returned as they are, even if SQS would not accept their names, values or number.
func (c *content) attributes(wanted func(name string) bool) (all messageAttributes) {
	for name, value := range c.headers {
		if !strings.HasPrefix(name, headerPrefix) && wanted(name) {
			all = all.with(name, attributeOf(value, c.headers[headerType+name]))
		}
	}
	if c.contentType != "" && wanted(fieldContentType) {
		all = all.with(fieldContentType, attributeOf(c.contentType, ""))
	}
	if c.replyTo != "" && wanted(fieldReplyTo) {
		all = all.with(fieldReplyTo, attributeOf(c.replyTo, ""))
	}
	if len(c.correlation) > 0 && wanted(fieldCorrelation) {
		all = all.with(fieldCorrelation, attributeValue{DataType: typeBinary, BinaryValue: c.correlation})
	}
	return all
}

// with adds an attribute to a map that may be nil.
func (all messageAttributes) with(name string, v attributeValue) messageAttributes {
	if all == nil {
		all = messageAttributes{}
	}
	all[name] = v
	return all
}

// attributeOf returns the attribute for the value of a header. It is a String unless the value is valid for dataType.
func attributeOf(value, dataType string) attributeValue {
	if dataType != "" {
		v := attributeValue{DataType: dataType, StringValue: value}
		if v.baseType() == typeBinary {
			if b, err := base64.StdEncoding.DecodeString(value); err == nil {
				v.BinaryValue, v.StringValue = b, ""
			}
		}
		if v.check("") == nil {
			return v
		}
	}
	return attributeValue{DataType: typeString, StringValue: value}
}

// messageID writes the ID of a message like a UUID, because some frameworks parse it as one.
func messageID(id client.MessageID) string {
	b := hex.AppendEncode(make([]byte, 0, 36), id[:4])
	for _, part := range [][]byte{id[4:6], id[6:8], id[8:10], id[10:]} {
		b = hex.AppendEncode(append(b, '-'), part)
	}
	return string(b)
}
