package console

import (
	"context"
	"iter"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/web/page"
)

func TestListsAreSearchedAndSorted(t *testing.T) {
	t.Parallel()
	c, ctx := startCluster(t, local.Options{Nodes: 1, Groups: 2}, ""), t.Context()
	for i, name := range []string{"orders", "billing.orders"} {
		_, err := c.shop.CreateMailbox(ctx, name)
		check(t, err)
		for range 2 - i {
			_, err = c.shop.Send(ctx, name, nil)
			check(t, err)
		}
	}
	s := newSite(t, sessionOf(c.admin, Operator))
	for _, who := range []string{"joanna", "ann", "bob"} {
		s.act("invite", "role=viewer&who="+who)
		s.act("grant", "may=send&on=x&who="+who)
		s.act("set-quota", "size=1GiB&who="+who)
		s.act("block", "who=old-"+who)
		s.act("add-addresses", "ranges=10.0.0.0/8&who="+who)
	}
	s.shows("/mailboxes?q=orders", "billing.orders")
	for path, want := range map[string]string{
		"/mailboxes?q=+ORD": "billing.orders orders", "/mailboxes?q=*orders*&sort=-name": "orders billing.orders",
		"/mailboxes?q=*.orders": "billing.orders", "/mailboxes?q=billing.>": "billing.orders",
		"/mailboxes?q=größe": "", "/mailboxes?q=o&skip=9999999999999999999": "",
		"/mailboxes?sort=-ready": "orders billing.orders shop", "/mailboxes?sort=size": "shop billing.orders orders",
		"/access?q=nn&sort=-name": "joanna ann", "/access/accounts?q=nn": "ann joanna",
		"/access/quotas?q=nn&sort=-name": "joanna ann", "/access/blocks?q=nn": "old-ann old-joanna",
		"/access/addresses?q=10.0&sort=-name": "joanna bob ann",
	} {
		if rows, _ := s.rows(path, `<th scope="row"[^>]*>(?:<a [^>]*>)?([^< ]+)`); strings.Join(rows, " ") != want {
			t.Errorf("%s lists %q, want %q", path, rows, want)
		}
	}
	s.shows("/mailboxes?q=o&sort=-ready&skip=1&utm=x", `"descending"><a class="sort" href="/mailboxes?q=o&sort=ready"`)
}

func TestPagesUsePlainWordsAndSayThingsOnce(t *testing.T) {
	t.Parallel()
	c := startShop(t)
	s := newSite(t, sessionOf(c.admin, Operator))
	s.act("pause", "mailbox=shop&pause=receive", "rejected by a receiver")
	s.act("resume", "mailbox=shop&pause=receive")
	if text := s.get("/audit").text; !strings.Contains(text, "pause=receive") {
		t.Errorf("the audit log has %s", content(text))
	}
	for path, ready := range map[string]string{"/": "Table of unhealthy", "/report": "Controls shown"} {
		if strings.Contains(s.shows(path, ready), "mailbox(es)") {
			t.Errorf("%s has unhealthy mailboxes among its findings", path)
		}
	}
	for range 4 {
		_, err := c.shop.Send(t.Context(), "shop", nil, client.OrderKey("k"))
		check(t, err)
	}
	messages, err := c.shop.Receive(t.Context(), "shop", client.Wait(time.Minute))
	check(t, err)
	check(t, messages[0].Nack(t.Context(), client.Final()))
	s.shows("/mailboxes", "3 behind a key")
}

func TestAuditLogIsFilteredByTime(t *testing.T) {
	t.Parallel()
	c := startCluster(t, local.Options{Nodes: 1}, "")
	s := newSite(t, sessionOf(c.admin, Operator))
	s.act("block", "who=thief")
	shown := regexp.MustCompile(`[\d-]{10} [\d:]{8}`).FindString(s.get("/audit?act=block").text)
	at, err := time.Parse(time.DateTime, shown)
	check(t, err)
	minute := func(n time.Duration) string { return at.Add(n * time.Minute).Format("2006-01-02T15:04") }
	for query, want := range map[string]bool{
		"from=" + minute(0) + "&until=" + minute(0): true, "from=" + minute(1): false, "until=" + minute(-1): false,
		"from=1970-01-01T00:00&until=9999-12-31T23:59": true,
	} {
		rows, pages := s.rows("/audit?"+query, `"name">(\w+)`)
		if slices.Contains(rows, "thief") != want || pages != 1 {
			t.Errorf("%s lists %q on %d page(s)", query, rows, pages)
		}
	}
	s.shows("/audit?from="+minute(1)+"&until="+minute(0), "ends before it begins")
	s.shows("/audit/access?from=2027-02-30T00:00", "must be a time")
}

func TestLeaverIsReported(t *testing.T) {
	t.Parallel()
	c := startCluster(t, local.Options{Nodes: 1}, "")
	s := newSite(t, nil)
	for name, step := range map[string][2]string{
		"a": {"remove-account", "who=a"}, "b": {"block", "who=person/b"}, "c": {"reset-account", "who=c"},
		"d": {"set-role", "who=d&role=viewer"},
	} {
		s.as = c.person(name, Operator)
		s.act("invite", "role=operator&who=by-"+name)
		s.as = sessionOf(c.admin, Operator)
		s.act(step[0], step[1], "which remain: by-"+name, "the invitations of by-"+name+" have ended")
	}
	s.shows("/access/accounts", "needs a reset")
}

func TestLongListIsIncompleteUntilItIsScanned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const length = 3 * liveRows
		blocks := func(context.Context) iter.Seq2[admin.Block, error] {
			return func(yield func(admin.Block, error) bool) {
				for i := int64(1); i <= length && yield(admin.Block{At: time.Unix(i, 0)}, nil); i++ {
					time.Sleep(time.Millisecond)
				}
			}
		}
		long := &newSharedLists().blocks
		v := &visit{Request: &page.Request{Values: url.Values{"sort": {"-time"}}}, ctx: t.Context()}
		for _, want := range []int64{liveRows, length} {
			list, err := blockList.read(v, long, blocks)
			check(t, err)
			if first := list.Rows[0].At.Unix(); first != want || list.Source.At.IsZero() != (want < length) {
				t.Errorf("the list begins with %d, from a scan at %v; want %d", first, list.Source.At, want)
			}
			time.Sleep(10 * time.Second)
		}
	})
}
