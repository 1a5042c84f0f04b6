package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/envelope"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// contents returns what the files in a directory hold.
func contents(t *testing.T, dir string) (all []string) {
	files, err := os.ReadDir(dir)
	must(t, err)
	for _, file := range files {
		content, err := os.ReadFile(filepath.Join(dir, file.Name()))
		must(t, err)
		all = append(all, string(content))
	}
	return all
}

// A document and its receipt pass between partners that never run at the same time. Grants alone make nobody a partner.
func TestExchange(t *testing.T) {
	cluster := clienttest.Start(t)
	organisation := func(name string) client.Options {
		identity, err := envelope.NewIdentity(name)
		must(t, err)
		o := cluster.Identity(name)
		o.Identity, o.Pins = identity, client.NewPins()
		must(t, setUp(t.Context(), cluster.Connect(o)))
		return o
	}
	trust := func(o, partner client.Options) {
		_, err := o.Pins.Add(partner.Identity.Name(), partner.Identity.PublicKey(), partner.Identity.Name())
		must(t, err)
	}
	// filed serves until nothing waits, and returns what that has filed.
	filed := func(o client.Options) []string {
		ctx, stop := context.WithCancel(t.Context())
		dir, ended := t.TempDir(), make(chan error, 1)
		go func() { ended <- run(ctx, o, "serve", dir) }()
		cluster.WaitIdle(inboxOf(o.Identity.Name()))
		stop()
		must(t, <-ended)
		return contents(t, dir)
	}
	acme, bank, stranger := organisation("acme"), organisation("bank"), organisation("stranger")
	invoice := filepath.Join(t.TempDir(), "invoice.txt")
	must(t, os.WriteFile(invoice, []byte("100 EUR"), 0o600))

	if err := run(t.Context(), acme, "send", "bank", invoice); !errors.Is(err, client.CodeKeyChanged) {
		t.Errorf("sending to somebody whose key is not known: %v", err)
	}
	trust(acme, bank)
	trust(bank, acme)
	trust(stranger, bank)
	for _, from := range []client.Options{acme, acme, stranger} {
		must(t, run(t.Context(), from, "send", "bank", invoice))
	}
	if got := filed(bank); !slices.Equal(got, []string{"100 EUR"}) {
		t.Errorf("the bank has %q", got)
	}
	if got := filed(acme); !slices.Equal(got, []string{digest([]byte("100 EUR"))}) {
		t.Errorf("acme has %q", got)
	}
}

func TestReceiptOnlyForWhatIsFiled(t *testing.T) {
	for _, tt := range []struct {
		dir, kind, name string
		verdict         client.Verdict
		receipts        int
	}{
		{".", document, "a.txt", client.VerdictDone, 1},
		{".", receipt, "a.txt", client.VerdictDone, 0},
		{"missing", document, "a.txt", client.VerdictFailed, 0},
		{".", document, "../a.txt", client.VerdictNeverAgain, 0},
		{".", "advert", "a.txt", client.VerdictNeverAgain, 0},
	} {
		r := clienttest.Handle(t.Context(), fileIn(filepath.Join(t.TempDir(), tt.dir)), &client.Message{
			ReplyTo: "test.inbox", Headers: client.Headers{kindHeader: tt.kind, nameHeader: tt.name},
		})
		if r.Verdict != tt.verdict || len(r.Replies) != tt.receipts {
			t.Errorf("%+v: %+v", tt, r)
		}
	}
}
