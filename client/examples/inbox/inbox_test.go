package main

import (
	"context"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
)

// firstLine collects output, and ends a context when there is some.
type firstLine struct {
	strings.Builder
	stop context.CancelFunc
}

func (f *firstLine) Write(b []byte) (int, error) {
	f.stop()
	return f.Builder.Write(b)
}

func TestInbox(t *testing.T) {
	cluster := clienttest.Start(t)
	portal, clinic := cluster.Identity("portal"), cluster.Identity("clinic")
	do := func(as client.Options, want string, args ...string) {
		t.Helper()
		var out strings.Builder
		if err := run(t.Context(), as, strings.NewReader("All is well."), &out, args...); err != nil {
			t.Fatalf("%v: %v", args, err)
		}
		if out.String() != want {
			t.Fatalf("%v prints %q, want %q", args, out.String(), want)
		}
	}
	position := filepath.Join(t.TempDir(), "position")
	announces := func(want string) {
		t.Helper()
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		out := &firstLine{stop: stop}
		if err := run(ctx, portal, nil, out, "notify", "ada", position); err != nil || out.String() != want {
			t.Fatalf("announced %q, want %q: %v", out.String(), want, err)
		}
	}
	const first = "1 from clinic: \"Results\"\n\"All is well.\"\n"
	do(portal, "", "open", "ada")
	do(clinic, "", "send", "ada", "Results")
	do(portal, first, "show", "ada", "1")
	do(portal, "1 new from clinic: \"Results\"\n", "list", "ada")
	do(portal, first, "read", "ada")
	do(clinic, "", "send", "ada", "Invoice")
	do(portal, "1 read from clinic: \"Results\"\n2 new from clinic: \"Invoice\"\n", "list", "ada")
	do(portal, first, "show", "ada", "1")
	announces("letter 1 from clinic: \"Results\"\n")

	// The notifier misses a letter that was read more than a month ago, and goes on with the next one.
	do(portal, "2 from clinic: \"Invoice\"\n\"All is well.\"\n", "read", "ada")
	do(clinic, "", "send", "ada", "Reminder")
	cluster.Advance(keep + time.Hour)
	do(portal, "3 new from clinic: \"Reminder\"\n", "list", "ada")
	announces("letter 3 from clinic: \"Reminder\"\n")
	if err := run(t.Context(), portal, nil, nil, "show", "ada", "1"); err == nil {
		t.Error("a letter is shown after its retention")
	}
}
