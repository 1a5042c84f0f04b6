package sqs

import (
	"bytes"
	"errors"
	"maps"
	"slices"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/wire"
)

// A wrapper carries headers that do not fit into a message. It is two lines of text in front of the body, so that a
// receiver in any language can take it off. docs/reference/formats.md specifies it.
const (
	wrapperType  = "application/vnd.sealmq.sqs"
	wrapperMagic = "sqs1 "

	maxWrappedHeaders = 1024
)

var errWrapper = errors.New("the message has an SQS wrapper that is malformed, or of a later version")

// wrap moves the headers and the content type into the body.
func wrap(c content) (content, error) {
	head := append([]byte(wrapperMagic+c.contentType), "\n{"...)
	for i, name := range slices.Sorted(maps.Keys(c.headers)) {
		if i > 0 {
			head = append(head, ',')
		}
		head = appendQuoted(append(appendQuoted(head, name), ':'), c.headers[name])
	}
	head = append(head, "}\n"...)
	if size := len(head) + len(c.body); size > wire.BodyBytes || len(c.headers) > maxWrappedHeaders {
		return c, errInvalidParameterValue.errorf("the message has %d bytes with its attributes as they are stored, "+
			"but the maximum is %d. Shorten the body or the attributes", size, wire.BodyBytes)
	}
	c.body, c.headers, c.contentType = slices.Concat(head, c.body), nil, wrapperType
	return c, nil
}

// unwrap is the inverse of wrap. It keeps headers from outside the wrapper, unless the wrapper has the same names.
// After an error it returns c.
func unwrap(c content) (content, error) {
	rest, known := bytes.CutPrefix(c.body, []byte(wrapperMagic))
	media, rest, _ := bytes.Cut(rest, []byte{'\n'})
	line, body, complete := bytes.Cut(rest, []byte{'\n'})
	if !known || !complete || !isContentType(string(media)) || !bytes.HasPrefix(line, []byte{'{'}) {
		return c, errWrapper
	}
	var inner client.Headers
	if decode(line, &inner) != nil || len(inner) > maxWrappedHeaders {
		return c, errWrapper
	}
	for name, value := range c.headers {
		if _, set := inner[name]; !set {
			inner[name] = value
		}
	}
	c.body, c.headers, c.contentType = body, inner, string(media)
	return c, nil
}
