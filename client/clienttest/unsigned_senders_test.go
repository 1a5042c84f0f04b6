package clienttest_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
)

// listsUnsigned checks the name, the number of messages and the pin of each unsigned sender.
func (s *service) listsUnsigned(want ...string) {
	s.t.Helper()
	senders, unopened, err := s.UnsignedSenders(s.t.Context())
	var got []string
	for _, u := range senders {
		got = append(got, fmt.Sprint(u.Name, " ", u.Messages, " ", u.Pinned))
	}
	if err != nil || unopened != 0 || !slices.Equal(got, want) {
		s.t.Fatalf("listed %q, want %q; %d unopened: %v", got, want, unopened, err)
	}
}

func TestUnsignedSendersAreListedWithoutAnAttempt(t *testing.T) {
	ann, sam := annAndSam(t)
	ctx := t.Context()
	old, key := unsignedService(t, ann.cluster, "old")
	sam.send("signed")
	ann.send("own")
	sure(old.Send(ctx, "box", []byte("ready")))
	sure(old.Send(ctx, "box", []byte("delayed"), client.After(time.Hour)))
	ann.listsUnsigned("old 2 false")
	sure(sure(client.OpenPins(ann.file("pins.toml"))).Add("old", key, "old"))
	ann.listsUnsigned("old 2 true")
	for _, m := range ann.peek() {
		if m.Attempts != 0 {
			t.Errorf("message %d has %d attempts", m.Seq, m.Attempts)
		}
	}
	ann.putStatements([][]byte{sure(ann.organisation().SignName("old", key, 0)).Marshal()})
	ann.listsUnsigned()
}
