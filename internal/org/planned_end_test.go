package org

import (
	"testing"
	"time"
)

func TestOnlyAShortNameWithoutRenewalsEndsAsPlanned(t *testing.T) {
	day := func(n int) time.Time { return time.Date(2027, 1, n, 0, 0, 0, 0, time.UTC) }
	signed := func(since, issued, until int) *Statement {
		return &Statement{Kind: Name, Subject: "guest", Since: day(since), Issued: day(issued), Until: day(until)}
	}
	for name, all := range map[string][]*Statement{
		"temporary":      {signed(1, 1, 6)},
		"never signed":   nil,
		"not over":       {signed(499, 499, 504)},
		"for a year":     {signed(1, 1, 366)},
		"renewed":        {signed(1, 1, 31), signed(1, 11, 41)},
		"with a new key": {signed(1, 1, 6), signed(9, 9, 374)},
	} {
		if got := EndedAsPlanned(all, "guest", day(500)); got != (name == "temporary") {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
