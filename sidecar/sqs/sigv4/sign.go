package sigv4

import (
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"time"
)

// Credentials are an access key ID and its secret.
type Credentials struct{ AccessKey, Secret string }

// Sign signs a request of the SQS JSON protocol, as an AWS SDK does. It is meant for benchmarks and tests. body must be
// the body that the request sends, and the headers Content-Type and X-Amz-Target must already be set.
func Sign(r *http.Request, body []byte, c Credentials, region string, now time.Time) {
	const signed = "content-type;host;x-amz-date;x-amz-target"
	timestamp := now.UTC().Format(timeFormat)
	s := scope{day: timestamp[:dayLength], region: region}
	r.Header.Set("X-Amz-Date", timestamp)
	sum := signature(s.key(c.Secret), s, timestamp, signed, r, sha256.Sum256(body))
	r.Header.Set("Authorization", algorithm+" Credential="+c.AccessKey+"/"+s.String()+", SignedHeaders="+signed+
		", Signature="+hex.EncodeToString(sum))
}
