package sqs

// This file keeps the token in a request's path out of messages and errors.

import (
	"bytes"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/sealmq/sealmq/sidecar/token"
)

const hiddenToken = "[token]"

// tokenInPath matches a token in a URL, even one that is cut short or is not the request's own.
var tokenInPath = regexp.MustCompile(tokenPath + `[^/]+`)

// spellToken returns the token in the request's path, if any, as it appears in text, URLs and JSON.
func (c *call) spellToken() []string {
	inPath, isSet := strings.CutPrefix(c.basePath, tokenPath)
	if !isSet {
		return nil
	}
	plain, _ := url.PathUnescape(inPath)
	return listSpellings(plain, inPath)
}

// listSpellings returns tokens as they appear in text, URLs and JSON. A token that the sidecar has generated has only
// one spelling.
func listSpellings(tokens ...string) (spellings []string) {
	for _, s := range tokens {
		quoted := strconv.Quote(s)
		quoted = quoted[1 : len(quoted)-1]
		spellings = append(spellings, s, url.QueryEscape(s), quoted, strings.ReplaceAll(quoted, "/", `\/`))
	}
	slices.Sort(spellings)
	return slices.Compact(spellings)
}

// checkTokenStays refuses a message with a token of the endpoint, because its receiver could act as this identity.
// Libraries put queue URLs into messages without being asked, as JMS does for a reply. Such a URL can have another
// token than the request, as during a rotation.
func (c *call) checkTokenStays(f *sendFields) error {
	isSent := func(s string) bool {
		inherited := func(header string) bool { return strings.Contains(c.request.Header.Get(header), s) }
		return f.contains(s) || inherited(traceRequestHeader) || inherited("Tracestate")
	}
	var tokens []string
	if inPath, isSet := strings.CutPrefix(c.basePath, tokenPath); isSet {
		tokens = append(tokens, inPath)
	}
	for _, s := range c.tokens.URLTokens() {
		tokens = append(tokens, s, url.PathEscape(s))
	}
	if !slices.ContainsFunc(listSpellings(tokens...), isSent) {
		return nil
	}
	advice := "Send the queue's name, or start the sidecar with --sqs-plain-urls, so that queue URLs lack the token"
	if c.plainURLs {
		advice = "Send the queue's name, or the URL that GetQueueUrl returns"
	}
	return errInvalidParameterValue.errorf("the message contains the token of the sidecar's endpoint. %s", advice)
}

// contains reports whether any part of the message contains s.
func (f *sendFields) contains(s string) bool {
	has := func(text string) bool { return strings.Contains(text, s) }
	for _, attributes := range []messageAttributes{f.MessageAttributes, f.MessageSystemAttributes} {
		for name, v := range attributes {
			if has(name) || has(v.DataType) || has(v.StringValue) || bytes.Contains(v.BinaryValue, []byte(s)) {
				return true
			}
		}
	}
	return has(or(f.GroupID, "")) || has(or(f.DeduplicationID, "")) || bytes.Contains(f.MessageBody, []byte(s))
}

// hideToken removes the request's token from the text of an error. Errors shorten the names that they repeat, and the
// name of a mailbox has no capitals, so it also removes the beginning of the token, in any case.
func (c *call) hideToken(text string) string {
	for _, s := range c.spellToken() {
		for at := 0; at+token.MinLength <= len(text); at++ {
			n := 0
			for n < len(s) && at+n < len(text) && strings.EqualFold(text[at+n:at+n+1], s[n:n+1]) {
				n++
			}
			if n >= token.MinLength {
				text = text[:at] + hiddenToken + text[at+n:]
			}
		}
	}
	return text
}
