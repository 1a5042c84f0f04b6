package server

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

func TestTopicIsScannedOnlyAfterAChange(t *testing.T) {
	n := newFakeNode(t)
	s := n.server()
	m := &wire.MailboxList{Prefix: "news.", Limit: wire.PageItems}
	m.SetTopic("news.>")
	var last wire.Message
	list := func(principal, want string, wantScan bool) {
		t.Helper()
		c := &caller{server: s, principal: principal, ctx: t.Context()}
		page, err := c.readPage(m, s.mail, pageRoom)
		if err != nil {
			t.Fatal(err)
		}
		var names []string
		for _, item := range page.(*wire.MailboxListReply).Items {
			names = append(names, item.Name)
		}
		if got, scanned := strings.Join(names, " "), page != last; got != want || scanned != wantScan {
			t.Fatalf("listed %q instead of %q, scanned: %t", got, want, scanned)
		}
		last = page
	}
	n.mail.apply(t, boxesOf("ada", "news.a"))
	list("shop", "", true)
	grant := grantTo("shop", machine.ActionSend, "news.>")
	n.control.apply(t, grant)
	list("shop", "news.a", true)
	n.mail.apply(t, &machine.Tick{})
	list("shop", "news.a", false)
	n.mail.apply(t, boxesOf("ada", "news.b"))
	list("shop", "news.a news.b", true)
	n.mail.apply(t, &machine.MailboxDelete{Principal: "ada", Mailbox: storage.Hash16("news.a")})
	list("shop", "news.b", true)
	list("stranger", "", true)

	n.stale.Store(true)
	if c := (&caller{server: s, principal: "shop"}); c.findTopicPage(m, s.mail, pageRoom) != nil {
		t.Error("a node that may lack a change of the grants has used its cache")
	}
}

func TestTopicCacheIsBoundedInSizeAndTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var cache topicCache
		grants := new(machine.Grants)
		page := topicPage{reply: &wire.MailboxListReply{Items: make([]wire.MailboxInfo, 998)}}
		for limit := range uint32(100) {
			cache.putPage(grants, topicRequest{limit: limit}, page)
			cache.putPage(grants, topicRequest{limit: limit}, page)
			cache.mu.Lock()
			pages, weight := len(cache.pages), cache.weight
			cache.mu.Unlock()
			if weight != 1000*pages || weight > topicCacheItems {
				t.Fatalf("%d pages weigh %d", pages, weight)
			}
		}
		time.Sleep(topicCacheKept + time.Second)
		if cache.findPage(grants, topicRequest{limit: 99}).reply != nil {
			t.Error("an old page is still there")
		}
	})
}
