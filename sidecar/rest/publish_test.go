package rest_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

func TestTopics(t *testing.T) {
	run(t, map[string]func(*testing.T, fixture){
		"publish": testPublish, "owners": testUntitledOwners, "grants": testTopicGrants, "partial": testPartialPublish,
		"limits": testTopicLimits, "only publish": testOnlyPublishTakesPatterns,
	})
}

func topic(pattern string) string { return "POST /v1/topics/" + pattern + "/messages" }

// outcomes returns each result as MAILBOX:RESULT:CODE.
func outcomes(results []document) (all []string) {
	for _, r := range results {
		all = append(all, r.Mailbox+":"+r.Result+":"+r.Code)
	}
	return all
}

func mustCreate(t *testing.T, c *client.Client, mailbox string) {
	t.Helper()
	if _, err := c.CreateMailbox(t.Context(), mailbox); err != nil {
		t.Fatal(err)
	}
}

func testPublish(t *testing.T, f fixture) {
	f.billing.create("orders.created.billing", "")
	f.billing.create("orders.paid.billing", "")
	mustCreate(t, f.native, "orders.created.audit")
	header := []string{
		"Content-Type", "text/plain", "Idempotency-Key", "order-17", "Sealmq-Order-Key", "customer-4",
		"Sealmq-Header", "tenant=acme", "Sealmq-Correlation", "7f", "Sealmq-Reply-To", "shop.replies",
	}
	d := f.shop.call(200, topic("orders.created.%3E"), "17", header...)
	equal(t, "the result", list(outcomes(d.Items), d.Items[0].OK, d.Failed, d.BodyBytes, d.Skipped),
		"[[orders.created.audit:stored: orders.created.billing:stored:] true 0 2 []]")
	equal(t, "the Go subscriber", string(mustReceive(t, f.native, "orders.created.audit").Body), "17")

	f.billing.create("orders.created.late", "")
	again := f.shop.call(200, topic("orders.created.*"), "17", header...).Items
	equal(t, "the repeat", list(again[0].Duplicate, again[1].Duplicate, again[2].Duplicate), "[true true false]")
	m := f.billing.receive("orders.created.billing", 1)[0]
	equal(t, "the copy", list(m.ID, m.Sender, string(m.Body), m.ContentType, m.Headers, m.Correlation, m.ReplyTo),
		list(d.Items[1].ID, "shop", "17", "text/plain", "map[tenant:acme]", "7f", "shop.replies"))
	equal(t, "another topic", f.billing.show("orders.paid.billing").Ready, 0)

	due := f.shop.call(200, topic("orders.paid.*"), "", "Sealmq-Delay", "1h").Items[0].DueAt
	equal(t, "a delay", list(due.After(f.cluster.Now().Add(50*time.Minute)),
		f.billing.show("orders.paid.billing").Delayed), "[true 1]")
}

// untitled creates a mailbox for an owner whose grant was added without the organisation's key.
func untitled(t *testing.T, cluster *clienttest.Cluster, owner, mailbox string) *client.Client {
	c := cluster.Client(owner)
	grant := admin.GrantSpec{Subject: owner, Actions: "manage", Resource: mailbox}
	if _, _, err := admin.New(cluster.Admin()).EnsureGrant(t.Context(), grant); err != nil {
		t.Fatal(err)
	}
	mustCreate(t, c, mailbox)
	return c
}

func testUntitledOwners(t *testing.T, _ fixture) {
	cluster := clienttest.StartWith(t, clienttest.Options{NoGrants: true})
	s := start(t, cluster, "shop")
	cluster.Grant("shop", "send", "news.>")
	untitled(t, cluster, "ada", "news.ada")
	untitled(t, cluster, "bob", "news.bob")
	untitled(t, cluster, "eve", "news.eve")

	says(t, s.call(409, topic("news.*"), "nobody"), "key_changed", "all 3 matching mailboxes were skipped",
		"sealmq org title ada news.ada")
	cluster.Grant("bob", "manage", "news.*")
	for _, header := range [][]string{{"Sealmq-Owner", "ada", "Sealmq-Owner", "bob"}, {"Sealmq-Owner", "ada, bob"}} {
		d := s.call(207, topic("news.*"), "named", header...)
		equal(t, "with named owners", list(outcomes(d.Items), outcomes(d.Skipped), d.Failed),
			"[[news.ada:failed:key_changed news.bob:stored:] [news.eve:skipped:key_changed] 1]")
		says(t, *d.Skipped[0].Error, "key_changed", "sealmq org title eve news.eve")
	}
	d := s.call(200, topic("news.*"), "titled")
	equal(t, "without named owners", list(outcomes(d.Items), outcomes(d.Skipped)),
		"[[news.bob:stored:] [news.ada:skipped:key_changed news.eve:skipped:key_changed]]")
	d = s.call(207, topic("news.*"), "all", "Sealmq-Require-All", "true")
	equal(t, "with all required", list(outcomes(d.Items), d.Skipped),
		"[[news.ada:failed:key_changed news.bob:stored: news.eve:failed:key_changed] []]")
	_, metrics := s.Do("GET", "/metrics", nil)
	for _, want := range []string{`missed_total{result="skipped"} 7`, `missed_total{result="failed"} 4`} {
		equal(t, want, strings.Contains(string(metrics), want), true)
	}
	if box, err := cluster.Admin().ShowMailbox(t.Context(), "news.eve"); err != nil || box.Ready != 0 {
		t.Errorf("the skipped mailbox has %d messages: %v", box.Ready, err)
	}
}

// A token gives the permissions of the sidecar's identity. A topic neither reaches nor names any other mailbox.
func testTopicGrants(t *testing.T, f fixture) {
	f.billing.create("zone.open", "")
	f.billing.create("zone.closed", "")
	s := start(t, f.cluster, "guest")
	f.cluster.RemoveGrants("guest")
	says(t, s.call(404, topic("zone.*"), ""), "not_found", "no subscriber", "sealmq grant add guest send 'zone.*'")
	f.cluster.Grant("guest", "send", "zone.open")
	f.cluster.Grant("guest", "stat", "zone.closed")
	d := s.call(200, topic("%3E"), "", "Sealmq-Owner", "billing")
	equal(t, "the result", list(outcomes(d.Items), d.Skipped), "[[zone.open:stored:] []]")
	equal(t, "the stored messages", list(f.billing.show("zone.open").Ready, f.billing.show("zone.closed").Ready),
		"[1 0]")
}

func testPartialPublish(t *testing.T, f fixture) {
	f.billing.create("part.open", "")
	f.billing.create("part.paused", `"pause":"send"`)
	d := f.shop.call(207, topic("part.*"), "", "Idempotency-Key", "k")
	equal(t, "the result", list(outcomes(d.Items), d.Failed, d.Items[1].OK, d.Items[1].Error.Retryable),
		"[[part.open:stored: part.paused:failed:paused] 1 false true]")
	says(t, f.shop.call(429, topic("*.paused"), ""), "paused")

	f.billing.call(200, "PUT /v1/mailboxes/part.paused", `{"settings":{"pause":"none"}}`, asJSON...)
	f.shop.call(200, topic("part.*"), "", "Idempotency-Key", "k")
	equal(t, "after the retry", list(f.billing.show("part.open").Ready, f.billing.show("part.paused").Ready), "[1 1]")
}

func testTopicLimits(t *testing.T, f fixture) {
	f.billing.create("size.a", "")
	says(t, f.shop.call(413, topic("size.*"), randomText(envelope.MaxBodyBytes+1)), "too_large", "limited to 1 MiB")
	f.shop.call(200, topic("size.*"), randomText(envelope.MaxBodyBytes))
	equal(t, "the largest body", f.billing.receive("size.a", 1)[0].BodyBytes, envelope.MaxBodyBytes)

	says(t, f.shop.call(404, topic("absent.*"), ""), "not_found", "no subscriber", "creating a mailbox that matches")

	specs := make([]client.MailboxSpec, wire.FanoutMailboxes+1)
	for i := range specs {
		specs[i].Name = fmt.Sprint("crowd.", i)
	}
	if _, err := f.native.EnsureMailboxes(t.Context(), specs...); err != nil {
		t.Fatal(err)
	}
	says(t, f.shop.call(413, topic("crowd.*"), ""), "too_large", "more than 1000 mailboxes", "narrower patterns")
	equal(t, "the messages in the crowd", f.shop.show("crowd.0").Ready, 0)
}

// A name that a program builds from a bad ID must not become a broadcast.
func testOnlyPublishTakesPatterns(t *testing.T, f fixture) {
	f.billing.create("only.requests", "")
	f.shop.create("only.replies", "")
	const send = "POST /v1/mailboxes/only.requests/messages"
	for _, pattern := range []string{"only.*", "only.>", ">"} {
		path := "POST /v1/mailboxes/" + pattern
		for _, p := range []document{
			f.shop.call(400, path+"/messages", ""),
			f.shop.call(400, path+"/batch", `{"messages":[{"text":""}]}`, asJSON...),
			f.shop.call(400, send, "", "Sealmq-Reply-To", pattern),
			f.shop.call(400, topic("only.*"), "", "Sealmq-Reply-To", pattern),
			f.shop.call(400, "POST /v1/mailboxes/only.requests/batch",
				`{"messages":[{"text":"","reply_to":"`+pattern+`"}]}`, asJSON...),
		} {
			says(t, p, "bad_request", "not the name of a mailbox")
		}
		// Another client may seal a pattern as the mailbox for replies.
		mustSend(t, f.native, "only.requests", "", client.ReplyTo(pattern))
		m := f.billing.receive("only.requests", 1)[0]
		says(t, f.billing.call(400, "POST /v1/messages/"+m.Handle+"/reply", ""), "bad_request", "name")
	}
	equal(t, "the stored messages", list(f.billing.show("only.requests").Ready, f.shop.show("only.replies").Ready),
		"[0 0]")
}
