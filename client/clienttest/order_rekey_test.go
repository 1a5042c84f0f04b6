package clienttest_test

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/client"
)

// After a rekey, one host still runs with the former key, and another one still uses its session with the former key
// epoch. That host must not get a message that it can open while an earlier one waits that it cannot open.
func TestOrderSurvivesRekeying(t *testing.T) {
	ann, sam := annAndSam(t)
	sure(ann.CreateMailbox(t.Context(), "strict", client.With(client.StrictOrderSetting(true))))
	former := ann.cluster.Identity("ann")
	former.KeyStore = sure(client.OpenKeyStore(filepath.Join(t.TempDir(), "keys")))
	stale := ann.cluster.Connect(former)
	sending := ann.cluster.Connect(former)
	options := map[string]client.SendOption{"box": client.OrderKey("a"), "strict": nil}
	receives := func(c *client.Client, mailbox, want string) {
		t.Helper()
		var got []string
		messages := sure(c.Receive(t.Context(), mailbox, client.Max(9), client.PerKey(9)))
		for _, m := range messages {
			got = append(got, string(m.Body))
		}
		if noError(t, errors.Join(c.AckAll(t.Context(), messages...)...)); strings.Join(got, " ") != want {
			t.Fatalf("%s delivers %q, want %q", mailbox, got, want)
		}
	}
	for mailbox, key := range options {
		receives(stale, mailbox, "") // It now has the keys of the first epoch.
		sure(sending.Send(t.Context(), mailbox, []byte("1"), key))
	}
	ann.rekey()
	for mailbox, key := range options {
		sure(sam.Send(t.Context(), mailbox, []byte("2"), key))
		sure(sending.Send(t.Context(), mailbox, []byte("3"), key))
		if epochs := sure(ann.ShowMailbox(t.Context(), mailbox)).Waiting; len(epochs) != 2 || epochs[0].Messages != 2 {
			t.Fatalf("the test needs the first and the last message in the former epoch, but has %+v", epochs)
		}
		receives(stale, mailbox, "1")
	}
	sure(sending.Send(t.Context(), "box", []byte("other"), client.OrderKey("b")))
	receives(stale, "box", "other")
	for mailbox := range options {
		if messages, _ := stale.Receive(t.Context(), mailbox); len(messages) > 0 {
			t.Fatalf("%s delivers %q to the former key", mailbox, messages[0].Body)
		}
		receives(ann.Client, mailbox, "2 3")
	}
}
