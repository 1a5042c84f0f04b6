package org

import (
	"strings"
	"testing"
)

func TestRivals(t *testing.T) {
	for titles, want := range map[string]bool{
		"billing billing.> other billing.>":       true,
		"billing billing.> other billing.orders":  true,
		"billing billing.> audit *.audit":         true,
		"billing {self} other billing":            true,
		"billing {self} other >":                  true,
		"device.* {self} hub device.>":            true,
		"device.* {self} device.one device.two.>": true,
		"device.* {self} device.one device.one.>": false,
		"device.* {self} device.one {self}":       false,
		"billing billing.> billing billing.in":    false,
		"billing billing.> other billing":         false,
		"billing billing.> other billings.>":      false,
		"a news.*.a b news.*.b":                   false,
	} {
		words := strings.Fields(titles)
		a := &Statement{Kind: Title, Subject: words[0], Resource: words[1]}
		b := &Statement{Kind: Title, Subject: words[2], Resource: words[3]}
		found, _ := FindRivals([]*Statement{{Kind: Name, Subject: "x"}, a, b})
		if a.Rivals(b) != want || b.Rivals(a) != want || (found != nil) != want {
			t.Errorf("%s: want %v", titles, want)
		}
	}
}
