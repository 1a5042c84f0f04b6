package main

import (
	"encoding/hex"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/sealmq/sealmq/client"
)

// Every variable that describes a message has one of these prefixes, so a sender can set no other, such as PATH.
const (
	messagePrefix = "SEALMQ_MESSAGE_"
	headerPrefix  = "SEALMQ_HEADER_"
)

// inheritable removes the variables from an environment that a program would take for those of its message.
func inheritable(environment []string) []string {
	return slices.DeleteFunc(environment, func(v string) bool {
		v = strings.ToUpper(v) // Windows ignores the case of names
		return strings.HasPrefix(v, messagePrefix) || strings.HasPrefix(v, headerPrefix)
	})
}

// messageVariables returns the environment variables that describe a message.
func messageVariables(m *client.Message) (environment []string) {
	set := func(name, value string) {
		if !strings.Contains(value, "\x00") { // no program could be started with that
			environment = append(environment, name+"="+value)
		}
	}
	headers := client.Headers{}
	maps.Copy(headers, m.Headers)
	for _, v := range [][2]string{
		{"ID", m.ID.String()}, {"SENDER", m.Sender}, {"TRUST", m.Trust}, {"MAILBOX", m.Mailbox},
		{"SEQ", strconv.FormatUint(m.Seq, 10)}, {"ATTEMPT", strconv.Itoa(m.Attempt)},
		{"SENT_AT", stamp(m.SentAt).String()}, {"SIZE", strconv.FormatInt(m.Size(), 10)},
		{"CONTENT_TYPE", m.ContentType}, {"REPLY_TO", m.ReplyTo}, {"CORRELATION", hex.EncodeToString(m.Correlation)},
		{"HEADERS", strings.TrimSuffix(string(marshal(headers)), "\n")},
	} {
		set(messagePrefix+v[0], v[1])
	}
	claims := map[string]int{}
	for name := range headers {
		claims[headerVariable(name)]++
	}
	for _, name := range headers.Keys() {
		// If two headers share a variable, neither gets it: one could pose as the other.
		if variable := headerVariable(name); variable != "" && claims[variable] == 1 {
			set(variable, headers[name])
		}
	}
	return environment
}

// headerVariable returns the name of the variable for a header, or "" if the header's name is not fit for one.
func headerVariable(name string) string {
	name = strings.NewReplacer("-", "_", ".", "_").Replace(strings.ToUpper(name))
	if strings.Trim(name, "ABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_") != "" {
		return ""
	}
	return headerPrefix + name
}
