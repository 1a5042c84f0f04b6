package push

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"hash"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client"
)

// webhookID returns the idempotency key of a message for its webhook. Senders choose the IDs of their messages, so the
// ID alone would let one sender make the webhook drop the messages of another.
func webhookID(m *client.Message) string {
	sum := sha256.Sum256([]byte(m.Mailbox + " " + m.Sender + " " + m.ID.String()))
	return "msg_" + hex.EncodeToString(sum[:16])
}

// A signer computes the Standard Webhooks signatures of the payload that is written to it, one for each secret.
type signer struct {
	id, timestamp string
	macs          []hash.Hash
}

func newSigner(keys [][]byte, id string, now time.Time) *signer {
	s := &signer{id: id, timestamp: strconv.FormatInt(now.Unix(), 10)}
	for _, key := range keys {
		s.macs = append(s.macs, hmac.New(sha256.New, key))
	}
	s.Write([]byte(s.id + "." + s.timestamp + "."))
	return s
}

func (s *signer) Write(b []byte) (int, error) {
	for _, mac := range s.macs {
		mac.Write(b)
	}
	return len(b), nil
}

// header returns the three headers that the specification defines.
func (s *signer) header() http.Header {
	signatures := make([]string, len(s.macs))
	for i, mac := range s.macs {
		signatures[i] = "v1," + base64.StdEncoding.EncodeToString(mac.Sum(nil))
	}
	// The names are in lower case, as in the specification, for receivers that compare them exactly.
	return http.Header{
		"webhook-id":        {s.id},
		"webhook-timestamp": {s.timestamp},
		"webhook-signature": {strings.Join(signatures, " ")},
	}
}
