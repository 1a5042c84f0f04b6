package api

import (
	"strings"
	"testing"

	"github.com/sealmq/sealmq/client"
)

func TestDetailsShowASignedName(t *testing.T) {
	for _, signed := range []bool{true, false} {
		m := &client.Message{Sender: "shop", Trust: client.TrustPinned, Signed: signed}
		c, p := ContentsOf(&client.StoredMessage{Message: m}), new(Page)
		c.renderAfter(p, nil)
		if text := p.b.String(); !strings.Contains(text, "shop (pinned)\n") ||
			strings.Contains(text, "signed by the sender's organisation") != signed {
			t.Errorf("with Signed %v:\n%s", signed, text)
		}
	}
}
