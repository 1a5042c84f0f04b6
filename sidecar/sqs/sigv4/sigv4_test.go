package sigv4

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"
)

const secret = "test-secret"

var signedAt = time.Date(2027, 1, 31, 23, 59, 0, 0, time.UTC)

func only(secrets ...string) func() []string { return func() []string { return secrets } }

func verify(v *Verifier, r *http.Request, body string, now time.Time) error {
	claim, err := v.Parse(r, now)
	if err != nil {
		return err
	}
	return v.Verify(&claim, r, []byte(body))
}

func signed(c Credentials, region string) *http.Request {
	r := httptest.NewRequest("POST", "http://127.0.0.1:7480/", nil)
	r.Header.Set("Content-Type", "application/x-amz-json-1.0")
	r.Header.Set("X-Amz-Target", "AmazonSQS.ListQueues")
	Sign(r, []byte("{}"), c, region, signedAt)
	return r
}

// The requests in the file were signed by botocore 1.43, which shares no code with this package.
func TestRequestsOfAnotherSigner(t *testing.T) {
	var vectors []struct {
		Name, URL, AccessKey, Body string
		Header                     map[string]string
	}
	data, err := os.ReadFile("testdata/botocore.json")
	if err = errors.Join(err, json.Unmarshal(data, &vectors)); err != nil || len(vectors) == 0 {
		t.Fatal(err)
	}
	for _, v := range vectors {
		r := httptest.NewRequest("POST", v.URL, nil)
		for name, value := range v.Header {
			r.Header.Set(name, value)
		}
		verifier := NewVerifier(v.AccessKey, only(secret))
		if err := verify(verifier, r, v.Body, signedAt); err != nil {
			t.Errorf("%s: %v", v.Name, err)
		}
		if verify(verifier, r, v.Body+" ", signedAt) == nil {
			t.Errorf("%s: another body was accepted", v.Name)
		}
	}
}

func TestRefusals(t *testing.T) {
	set := func(name, value string) func(*http.Request) {
		return func(r *http.Request) { r.Header.Set(name, value) }
	}
	edit := func(old, text string) func(*http.Request) {
		return func(r *http.Request) {
			r.Header.Set("Authorization", strings.Replace(r.Header.Get("Authorization"), old, text, 1))
		}
	}
	v := NewVerifier("shop", only(secret))
	good := signed(Credentials{"shop", secret}, "sealmq")
	if err := verify(v, good, "{}", signedAt); err != nil { // From now on, the signing key is cached.
		t.Fatal(err)
	}
	_, goodSignature, _ := strings.Cut(good.Header.Get("Authorization"), "Signature=")
	for name, c := range map[string]struct {
		change func(*http.Request)
		want   Reason
	}{
		"no header":         {func(r *http.Request) { r.Header.Del("Authorization") }, Missing},
		"bearer token":      {set("Authorization", "Bearer "+secret), Missing},
		"two headers":       {func(r *http.Request) { r.Header.Add("Authorization", "x") }, Malformed},
		"other algorithm":   {edit("HMAC", "ECDSA-P256"), Malformed},
		"other service":     {edit("/sqs/", "/s3/"), Malformed},
		"no region":         {edit("/sealmq/", "//"), Malformed},
		"other day":         {edit("20270131", "20270130"), Malformed},
		"long signature":    {edit("Signature=", "Signature=00"), Malformed},
		"repeated field":    {edit(", Signature", ", SignedHeaders=host, Signature"), Malformed},
		"unsigned host":     {edit("host;", ""), Malformed},
		"unsigned action":   {edit(";x-amz-target", ""), Malformed},
		"repeated name":     {edit("host;", "host;host;"), Malformed},
		"unsigned payload":  {set("X-Amz-Content-Sha256", "UNSIGNED-PAYLOAD"), Malformed},
		"no time":           {set("X-Amz-Date", ""), Malformed},
		"other access key":  {edit("shop/", "billing/"), UnknownKey},
		"secret as the key": {edit("shop/", secret+"/"), UnknownKey},
		"session token":     {set("X-Amz-Security-Token", "x"), UnknownKey},
		"other secret":      {func(r *http.Request) { *r = *signed(Credentials{"shop", "x"}, "sealmq") }, Mismatch},
		"other region":      {edit("/sealmq/", "/eu-west-1/"), Mismatch},
		"other time":        {set("X-Amz-Date", "20270131T235901Z"), Mismatch},
		"other action":      {set("X-Amz-Target", "AmazonSQS.PurgeQueue"), Mismatch},
		"second action":     {func(r *http.Request) { r.Header.Add("X-Amz-Target", "x") }, Mismatch},
		"other host":        {func(r *http.Request) { r.Host = "localhost:7480" }, Mismatch},
		"other path":        {func(r *http.Request) { r.URL.Path = "/x" }, Mismatch},
		"other query":       {func(r *http.Request) { r.URL.RawQuery = "x" }, Mismatch},
		"other method":      {func(r *http.Request) { r.Method = "PUT" }, Mismatch},
	} {
		r := good.Clone(t.Context())
		c.change(r)
		e, ok := errors.AsType[*Error](verify(v, r, "{}", signedAt))
		if !ok || e.Reason != c.want {
			t.Errorf("%s: got %#v, want reason %d", name, e, c.want)
		} else if strings.Contains(e.Error(), secret) || strings.Contains(e.Error(), goodSignature) {
			t.Errorf("%s: the error reveals a secret: %v", name, e)
		}
	}
}

func TestClocksMayDifferBy15Minutes(t *testing.T) {
	v, r := NewVerifier("shop", only(secret)), signed(Credentials{"shop", secret}, "sealmq")
	for _, sign := range []time.Duration{1, -1} {
		if err := verify(v, r, "{}", signedAt.Add(sign*15*time.Minute)); err != nil {
			t.Error(err)
		}
		e, ok := errors.AsType[*Error](verify(v, r, "{}", signedAt.Add(sign*(15*time.Minute+time.Second))))
		if !ok || e.Reason != Expired {
			t.Errorf("got %v, want an expired request", e)
		}
	}
}

func TestRemovedSecretIsRefusedThoughItsKeyIsCached(t *testing.T) {
	secrets := []string{"old", "new"}
	v := NewVerifier("shop", func() []string { return secrets })
	accepts := func(secret string) bool {
		return verify(v, signed(Credentials{"shop", secret}, "sealmq"), "{}", signedAt) == nil
	}
	if !accepts("old") || !accepts("new") {
		t.Fatal("a secret was refused during the rotation")
	}
	if secrets = secrets[1:]; accepts("old") || !accepts("new") {
		t.Fatal("the rotation has no effect")
	}
}

func TestCacheOfKeysIsBounded(t *testing.T) {
	v := NewVerifier("shop", only(secret))
	if verify(v, signed(Credentials{"shop", "x"}, "sealmq"), "{}", signedAt); len(v.keys) > 0 {
		t.Error("a request with a wrong signature has cached a key")
	}
	for i := range 3 * maxCachedKeys {
		err := verify(v, signed(Credentials{"shop", secret}, fmt.Sprint("region-", i)), "{}", signedAt)
		if err != nil || len(v.keys) == 0 || len(v.keys) > maxCachedKeys {
			t.Fatalf("%d keys, error %v", len(v.keys), err)
		}
	}
}

// FuzzVerify checks that no Authorization header makes the verifier accept a request that was not signed.
func FuzzVerify(f *testing.F) {
	good := signed(Credentials{"shop", secret}, "sealmq")
	authorization, date := good.Header.Get("Authorization"), good.Header.Get("X-Amz-Date")
	f.Add(authorization, date, "/", "", "{}")
	f.Add(authorization, date, "/a b/../", "b=%zz&a", "")
	f.Add(algorithm+" Credential=/sqs/aws4_request,SignedHeaders=;,Signature=", "", "", "&", "{}")
	v := NewVerifier("shop", only(secret))
	f.Fuzz(func(t *testing.T, authorization, timestamp, path, query, body string) {
		r := good.Clone(t.Context())
		r.Header.Set("Authorization", authorization)
		r.Header.Set("X-Amz-Date", timestamp)
		r.URL.Path, r.URL.RawQuery = path, query
		err := verify(v, r, body, signedAt)
		if _, ok := errors.AsType[*Error](err); err != nil && !ok {
			t.Fatalf("an error of type %T", err)
		}
		if err == nil && (body != "{}" || query != "" || timestamp != date) {
			t.Fatal("a modified request was accepted")
		}
	})
}
