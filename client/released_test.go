package client

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"os"
	"testing"

	promises "github.com/sealmq/sealmq/test/testkit/released"
)

// Applications store inbox keys, and a step must be recognised when a later release repeats it. The lines hold both
// this client and the vectors, which the Node.js client also follows. The Python package asks its sidecar.
func TestReleasedAPI(t *testing.T) {
	var vectors []struct {
		Name, Mailbox, Sender, ID, Token, Body, Step, Origin string

		LargeBytes     int64  `json:"large_bytes"`
		Incarnation    uint64 `json:"incarnation,string"`
		InboxKey       string `json:"inbox_key"`
		StepToken      string `json:"step_token"`
		IdempotencyKey string `json:"idempotency_key"`
	}
	text, err := os.ReadFile("../envelope/testdata/steps.json")
	if err != nil || json.Unmarshal(text, &vectors) != nil {
		t.Fatal("no vectors:", err)
	}
	var lines []string
	for _, v := range vectors {
		m := &Message{Mailbox: v.Mailbox, Sender: v.Sender}
		hex.Decode(m.ID[:], []byte(v.ID))
		hex.Decode(m.token[:], []byte(v.Token))
		m.Body, _ = hex.DecodeString(v.Body)
		if v.LargeBytes > 0 {
			m.large = &largeBody{size: v.LargeBytes}
		}
		m.lease.Store(&lease{incarnation: v.Incarnation})

		const form = "inbox key %q, origin %s, token %s, idempotency key %s"
		want := fmt.Sprintf(form, v.InboxKey, v.Origin, v.StepToken, v.IdempotencyKey)
		for _, step := range []SendOption{StepOf(m, v.Step), StepFrom(v.Origin, v.Step)} {
			var p Pending
			step(&p)
			got := fmt.Sprintf(form, m.InboxKey(), m.StepOrigin(), hex.EncodeToString(p.extra.token[:]), p.key)
			if got != want {
				t.Errorf("%s has\n%s, and not\n%s", v.Name, got, want)
			}
		}
		lines = append(lines, fmt.Sprintf("step %q of id=%s token=%s body=%s large=%d: %s",
			v.Step, v.ID, v.Token, v.Body, v.LargeBytes, want))
	}
	promises.Check(t, "testdata/released.txt", lines)
}
