package sqs

import (
	"strings"
	"testing"
)

func TestOwnerRules(t *testing.T) {
	rules, err := parseOwners([]string{"shop", "a.b=one", "a.*=two", "a.>=three"})
	if err != nil {
		t.Fatal(err)
	}
	for mailbox, want := range map[string]string{"a.b": "one", "a.c": "two", "a.b.c": "three", "a": "shop"} {
		if got := rules.of(mailbox); got != want {
			t.Errorf("%s must belong to %q, want %q", mailbox, got, want)
		}
	}
	for _, given := range []string{"", "a=", "=a", "a.>", "a,b", "a=b=c", "a b", "a.>=x a.b=y", ">=x y"} {
		if _, err := parseOwners(strings.Split(given, " ")); err == nil {
			t.Errorf("%q is accepted", given)
		}
	}
}
