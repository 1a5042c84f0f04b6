package push

import (
	"encoding/json"
	"fmt"
	"reflect"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/test/testkit/released"
)

// A webhook keeps getting the same fields and headers. The ID of a message stays too, because webhooks deduplicate by
// it.
func TestReleasedAPI(t *testing.T) {
	lines := released.JSONFields("payload", reflect.TypeFor[document]())
	m := &client.Message{Mailbox: "orders", Sender: "shop", ID: client.MessageID{1}}
	var fields map[string]any
	if err := json.Unmarshal(payloadOf(m).with(nil), &fields); err != nil {
		t.Fatal(err)
	}
	for name := range fields {
		lines = append(lines, "every payload has "+name)
	}
	keys, err := parseSecrets(secretPrefix + "MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw")
	if err != nil {
		t.Fatal(err)
	}
	for name, values := range newSigner(keys, webhookID(m), time.Unix(1_800_000_000, 0)).header() {
		lines = append(lines, fmt.Sprint("header ", name, ": ", values[0]))
	}
	released.Check(t, "testdata/released.txt", lines)
}
