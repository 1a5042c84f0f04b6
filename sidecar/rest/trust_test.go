package rest_test

import (
	"encoding/json"
	"testing"
)

func TestTrust(t *testing.T) {
	run(t, map[string]func(*testing.T, fixture){"owner": testNamedOwner, "digest": testDownloadByDigest})
}

func testNamedOwner(t *testing.T, f fixture) {
	f.billing.create("owned", `"opens":"large"`)
	const send, batch, header = "POST /v1/mailboxes/owned/messages", "POST /v1/mailboxes/owned/batch", "Sealmq-Owner"
	// The wrong owner is named both before and after the true one is pinned.
	for _, c := range []struct {
		owner  string
		status int
	}{{"native", 409}, {"billing", 200}, {"shop", 409}} {
		for _, d := range []document{
			f.shop.call(c.status, send, "small", header, c.owner),
			f.shop.call(c.status, send, "request", header, c.owner, "Sealmq-Reply-To", "shop"),
			f.shop.call(c.status, send, randomText(1<<20+1), header, c.owner),
			f.shop.call(c.status, batch, `{"messages":[{"text":"a"},{"text":"b"}]}`,
				append(asJSON, header, c.owner)...),
		} {
			if c.status != 200 {
				says(t, d, "key_changed", c.owner)
			}
		}
	}
	f.shop.call(400, send, "", header, "billing", header, "shop")
	equal(t, "the stored messages", f.billing.show("owned").Ready, 5)
}

func testDownloadByDigest(t *testing.T, f fixture) {
	f.billing.create("listed", "")
	f.shop.send("listed", "one")
	f.shop.send("listed", "two")
	const messages = "GET /v1/mailboxes/listed/messages"
	var page struct{ Items []struct{ Digest string } }
	if err := json.Unmarshal([]byte(f.billing.call(200, messages, "").text), &page); err != nil {
		t.Fatal(err)
	}
	query := "/body?digest=" + page.Items[0].Digest
	equal(t, "the body", f.billing.call(200, messages+"/1"+query, "").text, "one")
	says(t, f.billing.call(404, messages+"/2"+query, ""), "not_found", "another message")
}
