package main

import (
	"errors"
	"fmt"
	"strings"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
)

// parseHeaders reads the values of --header.
func parseHeaders(flags []string) (client.Headers, error) {
	headers := client.Headers{}
	for _, flag := range flags {
		name, value, ok := strings.Cut(flag, "=")
		if !ok {
			return nil, usage("--header must be NAME=VALUE, such as tenant=acme")
		}
		if _, twice := headers[name]; twice {
			return nil, usage("--header %q is given twice: a header has one value", name)
		}
		headers[name] = value
	}
	if err := envelope.CheckHeaders(headers); err != nil {
		return nil, usage("--header: %s", strings.TrimSuffix(err.Error(), ": "+errors.Unwrap(err).Error()))
	}
	return headers, nil
}

// aboutHeaders quotes the values, because their sender may have put escape sequences there.
func aboutHeaders(h client.Headers) (text string) {
	for _, name := range h.Keys() {
		text += fmt.Sprintf(", %s=%q", name, h[name])
	}
	return text
}
