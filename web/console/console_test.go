package console

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/http/httputil"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/ops"
	"github.com/sealmq/sealmq/web/page"
	"github.com/sealmq/sealmq/wire"
)

var operatorPages = []string{
	"/", "/?period=24h", "/nodes", "/mailboxes", "/mailboxes?only=unhealthy", "/mailboxes/shop",
	"/mailboxes/shop/settings", "/access", "/access/blocks", "/access/addresses", "/access/accounts", "/access/quotas",
	"/backups", "/audit", "/audit/access", "/report", "/connections",
}

// startShop returns a cluster in which the mailbox shop has the dead letters 1 to 3 and the scheduled message 4.
func startShop(t *testing.T) *testCluster {
	c, ctx := startCluster(t, local.Options{Nodes: 1}, ""), t.Context()
	for range 3 {
		_, err := c.shop.Send(ctx, "shop", []byte("dead"))
		check(t, err)
		messages, err := c.shop.Receive(ctx, "shop", client.Wait(time.Minute))
		check(t, err)
		check(t, messages[0].Nack(ctx, client.Final()))
	}
	_, err := c.shop.Send(ctx, "shop", []byte("later"), client.After(time.Hour))
	check(t, err)
	return c
}

// auditHead returns the number of the last audit event. It first waits for the event in which a new cluster records its
// members, so that only the test's own requests add events.
func (c *testCluster) auditHead() uint64 {
	for deadline := time.Now().Add(5 * time.Minute); time.Now().Before(deadline); time.Sleep(10 * time.Millisecond) {
		log, err := admin.New(c.admin).AuditLog(c.t.Context(), 0, time.Time{})
		check(c.t, err)
		if slices.ContainsFunc(log.Events, func(e admin.AuditEvent) bool { return e.Act == "members" }) {
			return log.Last
		}
	}
	c.t.Fatal("the cluster has not recorded its members")
	return 0
}

// An example is a valid form of an action.
type example struct {
	action, form   string
	asks, recent   bool
	command, shows string
}

// examples has every action, in an order in which each succeeds on the cluster of startShop.
func examples(t *testing.T, c *testCluster) []example {
	g, _, err := admin.New(c.admin).EnsureGrant(t.Context(),
		admin.GrantSpec{Subject: "old", Actions: "send", Resource: "shop"})
	check(t, err)
	_, err = c.shop.CreateMailbox(t.Context(), "late")
	check(t, err)
	for range 2 {
		_, err := c.shop.Send(t.Context(), "late", nil)
		check(t, err)
		messages, err := c.shop.Receive(t.Context(), "late", client.Wait(time.Minute))
		check(t, err)
		check(t, messages[0].Nack(t.Context(), client.Delay(time.Hour)))
	}
	all := []example{
		{"requeue", "mailbox=shop&seq=1", false, false, "dead requeue shop 1", "Requeued message 1."},
		{"discard", "mailbox=shop&seq=2", true, true, "dead discard shop 2 --yes", "Discarded message 2."},
		{"requeue", "mailbox=shop", true, false, "dead requeue shop --all", "Requeued 1 message."},
		{"retry", "mailbox=late&seq=1", false, false, "mailbox retry late 1", "Retried message 1."},
		{"retry", "mailbox=late", true, false, "mailbox retry late --all", "Retried 1 message."},
		{"set", "mailbox=shop&was=delivery-rate=none&delivery-rate=50/s", true, false,
			"mailbox set shop delivery-rate=50/s", `"delivery-rate=50/s"`},
		{"cancel", "mailbox=shop&seq=4", true, true, "scheduled cancel shop 4", "Deleted the scheduled message 4."},
		{"pause", "mailbox=shop&pause=send", false, false, "mailbox set shop pause=send", "Resume</button>"},
		{"pause", "mailbox=shop&pause=receive", false, false, "mailbox set shop pause=both", "Resume both"},
		{"resume", "mailbox=shop&pause=receive", false, false, "mailbox set shop pause=send", "Sending is paused."},
		{"set", "mailbox=shop&was=lease=30s&lease=1m", true, false, "mailbox set shop lease=1m", `"lease=1m"`},
		{"set", "mailbox=shop&was=overflow=reject&overflow=drop-oldest", true, true,
			"mailbox set shop overflow=drop-oldest", "selected>drop-oldest"},
		{"purge", "mailbox=shop", true, true, "mailbox purge shop", "Deleted 2 messages."},
		{"grant", "who=a.*&may=send&may=stat&on=b", false, true, "grant add 'a.*' send,stat b", ">a.*</th>"},
		{"grant", "who=p.*&may=stat&on={self}", false, true, "grant add 'p.*' stat '{self}'", ">p.*</th>"},
		{"revoke", "who=old&id=" + g.ID.String(), true, true, "grant rm " + g.ID.String(), "Revoked send from old"},
		{"block", "who=thief", true, true, "block thief --yes", ">thief</th>"},
		{"unblock", "who=thief", true, true, "unblock thief", "Nobody is blocked"},
		{"add-addresses", "who=a&ranges=10.0.0.0/8, ::1", true, true, "address add a 10.0.0.0/8 ::1", ">10.0.0.0/8<"},
		{"remove-addresses", "who=a", true, true, "address rm a --all", "can connect from anywhere"},
		{"invite", "who=eve&role=viewer", false, true, "account add eve --role viewer", "<code>eve."},
		{"set-role", "who=eve&role=operator", true, true, "account set eve --role operator", "Make viewer: eve"},
		{"reset-account", "who=eve", true, true, "account reset eve --yes", "<code>eve."},
		{"remove-account", "who=eve", true, true, "account rm eve", "Removed the account"},
		{"set-quota", "who=shop&size=1 GiB", false, false, "quota set shop 1GiB", "% of 1.1 GB"},
		{"remove-quota", "who=shop", true, false, "quota rm shop", "Removed the quota"},
	}
	for _, a := range slices.Concat(mailboxActions, accessActions) {
		if !slices.ContainsFunc(all, func(e example) bool { return e.action == a.name }) {
			t.Errorf("the action %s has no example", a.name)
		}
	}
	return all
}

func TestActions(t *testing.T) {
	t.Parallel()
	c := startShop(t)
	ann, viewer := c.person("ann", Operator), c.person("vic", Viewer)
	stale := *ann
	stale.SignInAgain = "/signin?again=1"
	s := newSite(t, ann)
	for _, e := range examples(t, c) {
		values, _ := url.ParseQuery(e.form)
		path, head := "/do/"+e.action, c.auditHead()
		question, confirmed := path+"?"+values.Encode(), e.form+"&confirm=shop"
		if s.as = viewer; s.post(path, confirmed).status != http.StatusForbidden {
			t.Errorf("%s is not refused to a viewer", e.action)
		}
		s.as = &stale
		if e.recent {
			next, _ := url.QueryUnescape(strings.TrimPrefix(s.post(path, confirmed).location, "/signin?again=1&next="))
			if u, err := url.Parse(next); err != nil || u.Path+"?"+u.Query().Encode() != question {
				t.Errorf("%s does not ask for a new sign-in", e.action)
			}
			s.as = ann
		}
		if e.asks && s.post(path, e.form).location != question {
			t.Errorf("%s does not ask first", e.action)
		}
		s.shows(question, "<code>sealmq "+e.command+"</code>")
		if c.auditHead() != head {
			t.Errorf("%s has changed something before it was confirmed", e.action)
		}
		s.act(e.action, confirmed, "<code>sealmq "+e.command+"</code>", e.shows)
		log, err := admin.New(c.admin).AuditLog(t.Context(), head, time.Time{})
		check(t, err)
		if !slices.ContainsFunc(log.Events, func(e admin.AuditEvent) bool { return e.By == ann.Name }) {
			t.Errorf("%s has left no audit event", e.action)
		}
	}
	s.as = ann
	s.shows("/audit?by=ann&act=mailbox_purge", "person/ann")
	unchanged := s.post("/do/set", "mailbox=shop&was=lease=1m&lease=1m&was=failures=20&failures=3").location
	if unchanged != "/do/set?failures=3&mailbox=shop&was=failures%3D20" {
		t.Errorf("the question about one changed setting is at %s", unchanged)
	}
	s.act("backup", "", `role="alert"`, "not set up")
	s.act("block", "who=vic&confirm=yes", `role="alert"`, "enter person/vic")
	s.act("invite", "who=vic&role=viewer", `role="alert"`, "already has an account")
	s.act("block", "who=person/ann", "you cannot block yourself")
	s.act("resume", "mailbox=shop&pause=both", "Resumed sending.")
	_, err := c.shop.Send(t.Context(), "shop", []byte("more than a byte"))
	check(t, err)
	s.shows(s.post("/do/set-quota", "who=shop&size=1").location, "sends to it will be refused")
	s.act("add-addresses", "who=person/ann&ranges=10.0.0.0/8", `role="alert"`, `value="10.0.0.0/8"`)
}

func TestActionWithoutEffectIsAWarning(t *testing.T) {
	t.Parallel()
	c := startShop(t)
	s := newSite(t, c.person("ann", Operator))
	s.act("grant", "who=shop&may=stat&on=b")
	for _, step := range [][3]string{
		{"requeue", "mailbox=shop&seq=9", "not a dead letter"},
		{"requeue", "mailbox=shop&seq=1&id=00", "created again"},
		{"discard", "mailbox=shop&seq=9", "not a dead letter"},
		{"retry", "mailbox=shop&seq=4", "does not wait for a retry"},
		{"retry", "mailbox=shop", "keep their time"},
		{"cancel", "mailbox=shop&seq=9", "not scheduled"},
		{"resume", "mailbox=shop&pause=both", "done this already"},
		{"purge", "mailbox=shop&state=leased&confirm=shop", "has no leased message"},
		{"set", "mailbox=shop&was=lease=1m&lease=30s", "have these values already"},
		{"grant", "who=shop&may=stat&on=b", "exists already"},
		{"revoke", "who=shop&id=0123456789abcdef", "revoked already"},
		{"unblock", "who=shop", "is not blocked"},
		{"remove-addresses", "who=shop", "has no address rule"},
		{"remove-quota", "who=shop", "has no quota"},
		{"set-role", "who=ann&role=operator", "has the role operator already"},
		{"remove-account", "who=eve", "has no account"},
		{"cancel-backup", "", "No backup is running"},
	} {
		s.act(step[0], step[1], `id="result" class="notice warning"`, "Nothing was changed.", step[2])
	}
}

func TestFailedPurgeClaimsNoCount(t *testing.T) {
	t.Parallel()
	c := startCluster(t, local.Options{Nodes: 1}, "")
	v := &visit{Request: &page.Request{}, Session: sessionOf(c.admin, Operator), ctx: t.Context()}
	p, err := planPurge(v, client.Mailbox{Name: "shop"})
	check(t, err)
	check(t, c.shop.DeleteMailbox(t.Context(), "shop"))
	if n, err := p.run(t.Context()); n != nil || err == nil {
		t.Errorf("the purge reports %+v and %v", n, err)
	}
}

func TestViewerSeesEverythingAndNoButtons(t *testing.T) {
	t.Parallel()
	c := startShop(t)
	ann, vic := c.person("ann", Operator), c.person("vic", Viewer)
	s := newSite(t, ann)
	s.act("block", "who=thief")
	s.act("add-addresses", "who=a&ranges=10.0.0.0/8")
	s.act("set-quota", "who=shop&size=1GiB")
	for _, s.as = range []*Session{ann, vic} {
		s.shows("/report", "Controls shown")
		s.shows("/report/whole", "This report is not saved")
		s.shows("/mailboxes", "new dead letters")
		for _, path := range operatorPages {
			r := s.get(path)
			if r.status != http.StatusOK || strings.Contains(r.text, "/inbox") {
				t.Errorf("%s as %s: %d %s", path, s.as.Name, r.status, content(r.text))
			}
			if s.as == vic && strings.Contains(r.text, "/do/") {
				t.Errorf("%s offers an action to a viewer", path)
			}
		}
		if r := s.get("/inbox/shop/1"); r.status != http.StatusForbidden {
			t.Errorf("%s has an inbox: %d", s.as.Name, r.status)
		}
	}

	// The shared scans still have their results, which must not reach somebody who has lost access.
	check(t, admin.New(c.admin).RemoveAccount(t.Context(), "vic"))
	for _, path := range append(operatorPages, "/report/whole") {
		if r := s.get(path); r.status == http.StatusOK {
			t.Errorf("%s is shown to a removed account", path)
		}
	}
}

func TestReadingLeavesNoRefusal(t *testing.T) {
	t.Parallel()
	c, ctx := startShop(t), t.Context()
	grants, err := client.Collect(admin.New(c.admin).Grants(ctx, admin.GrantFilter{Subject: "shop"}))
	check(t, err)
	for _, g := range grants {
		check(t, ops.Access{Client: c.admin, Say: env.Say}.RemoveGrant(ctx, g.ID))
	}
	s := newSite(t, c.person("vic", Viewer))
	s.shows("/report", "Controls shown")
	for _, path := range operatorPages {
		s.shows(path, "<h1>")
	}
	s = newSite(t, sessionOf(c.shop, service))
	s.shows("/mailboxes", "new dead letters")
	for _, path := range []string{
		"/inbox", "/inbox?mailbox=shoq", "/inbox/shop/1", "/mailboxes/shop", "/mailboxes/shop/settings", "/connections",
	} {
		s.shows(path, "<h1>")
	}
	log, err := admin.New(c.admin).AuditLog(ctx, 0, time.Time{})
	check(t, err)
	for _, e := range log.Events {
		if e.Act == "refused" {
			t.Errorf("%s was refused: %s", e.By, e.Detail)
		}
	}
}

func TestOverviewWithoutQuorum(t *testing.T) {
	t.Parallel()
	c := startCluster(t, local.Options{Nodes: 3}, "")
	sessions := []*Session{sessionOf(c.admin, Operator), c.person("vic", Viewer)}
	s := newSite(t, nil)
	for _, s.as = range sessions {
		s.shows("/", "The cluster is healthy")
	}
	check(t, c.Kill("n1"))
	check(t, c.Kill("n2"))
	for _, s.as = range sessions {
		s.shows("/", "The cluster has no quorum")
		s.shows("/", "n2: unreachable")
		s.shows("/nodes", "It does not respond")
		s.shows("/backups", "<h1>Backups")
		for _, path := range []string{"/mailboxes", "/mailboxes/shop", "/mailboxes/shop/settings"} {
			s.shows(path, "This needs a majority")
		}
	}
	s.as = sessions[0]
	s.act("pause", "mailbox=shop&pause=both", `class="notice problem"`, "The cluster has no quorum")
	s.shows("/connections", "The connections of node n2 are missing")
	s.shows("/connections", "on node n3")
	if role := roleOf(t.Context(), c.connectAs("shop")); role != observer {
		t.Errorf("a console that starts now has the role %q", role)
	}
}

func TestMovesAreShown(t *testing.T) {
	progress := admin.Transfer{DoneBytes: 1e6, TotalBytes: 4e6, Left: 30 * time.Second}
	s := newSite(t, &Session{Role: Viewer})
	part := s.Part()
	part.Routes = []page.Route{s.Console.get("/", anybody, func(v *visit) error {
		d := nodesView{visit: v}
		d.add(&admin.Layout{MovesLeft: 1, BytesLeft: 3e6,
			Nodes: []admin.LayoutNode{{Name: "n1"}, {Name: "n4", State: "joining", WaitsFor: "a snapshot"}},
			Groups: []admin.LayoutGroup{{}, {Group: 1, Learners: []string{"n4"}, Leaving: []string{"n1"},
				WaitsFor: "its copy", Transfer: progress}}})
		return v.show("nodes", "", d)
	})}
	var err error
	s.site, err = page.New(page.Config{Hosts: []string{"example.com"}}, part)
	check(t, err)
	for _, text := range []string{"1 replica with 3.0 MB", "Node n4", "to n4 from n1", "1.0 MB of 4.0 MB, about 30 s"} {
		if got := s.get("/").text; !strings.Contains(got, text) || strings.Contains(got, "Node n1") {
			t.Errorf("want %q in %s", text, content(got))
		}
	}
}

func TestBackupOutlivesItsRequestAndCanBeStopped(t *testing.T) {
	t.Parallel()
	c, ctx := startCluster(t, local.Options{Nodes: 1}, ""), t.Context()
	var recipients []string
	for range 2 {
		key, err := age.GenerateHybridIdentity()
		check(t, err)
		recipients = append(recipients, key.Recipient().String())
	}
	_, err := admin.New(c.admin).InitBackups(ctx, t.TempDir(), recipients)
	check(t, err)
	_, err = admin.New(c.admin).ScheduleBackups(ctx, admin.BackupSchedule{Rate: 10_000})
	check(t, err)
	for range 4 { // seven minutes at that rate
		_, err = c.shop.Send(ctx, "shop", make([]byte, 1<<20))
		check(t, err)
	}
	s := newSite(t, sessionOf(c.admin, Operator))
	s.act("backup", "full=yes", "sealmq backup create --full", "The backup has started.", "n1 is writing a backup")
	s.act("cancel-backup", "", "sealmq backup cancel")
	for limit := time.Now().Add(time.Minute); strings.Contains(s.get("/backups").text, "is writing a backup"); {
		if time.Sleep(20 * time.Millisecond); time.Now().After(limit) {
			t.Fatal("the backup is still running")
		}
	}

	check(t, admin.New(c.admin).NoteFailedDrill(ctx, 0))
	if text := s.get("/backups").text; !strings.Contains(text, "a restore drill failed at") {
		t.Errorf("the page hides a failed drill:\n%s", text)
	}
	check(t, admin.New(c.admin).NoteDrill(ctx, 1))
	if text := s.get("/backups").text; strings.Contains(text, "drill failed") || !strings.Contains(text, "passed") {
		t.Errorf("the page hides a passed drill:\n%s", text)
	}
}

// rows follows the links to the next page, and returns what a pattern has matched on all pages.
func (s *testSite) rows(path, pattern string) (all []string, pages int) {
	for ; ; pages++ {
		text := s.shows(path, "<h1>")
		for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
			all = append(all, m[1])
		}
		next := regexp.MustCompile(`href="([^"]+)">Next page`).FindStringSubmatch(text)
		if next == nil {
			return all, pages + 1
		}
		path = next[1]
	}
}

func TestPaging(t *testing.T) {
	t.Parallel()
	c, ctx := startCluster(t, local.Options{Nodes: 1}, ""), t.Context()
	var names []string
	for i := range 210 {
		names = append(names, fmt.Sprintf("a.%04d.x", i))
	}
	_, err := c.shop.CreateMailboxes(ctx, append(names, "b.1.last"))
	check(t, err)
	for i := range pageSize + 5 {
		_, _, err := admin.New(c.admin).EnsureGrant(ctx,
			admin.GrantSpec{Subject: "g", Actions: "stat", Resource: names[i]})
		check(t, err)
		_, err = c.shop.Send(ctx, "shop", nil, client.After(time.Hour))
		check(t, err)
	}
	s := newSite(t, sessionOf(c.admin, Operator))
	s.shows("/mailboxes?q=last", "Counts are from")
	for _, want := range []struct {
		path, pattern string
		rows, pages   int
	}{
		{"/mailboxes?q=A.00", `href="/mailboxes/([^"]+)"`, 100, 2},
		{"/mailboxes?q=*.*.last", `href="/mailboxes/([^"]+)"`, 1, 1},
		{"/mailboxes?q=01&sort=-name", `href="/mailboxes/([^"]+)"`, 112, 3},
		{"/mailboxes?sort=-delayed", `href="/mailboxes/([^"]+)"`, 212, 5},
		{"/mailboxes", `href="/mailboxes/([^"]+)"`, 212, 5},
		{"/mailboxes?q=a.*.x", `href="/mailboxes/([^"]+)"`, 210, 5},
		{"/mailboxes?q=no+such/name", `href="/mailboxes/([^"]+)"`, 0, 1},
		{"/mailboxes/shop", `>No. (\d+)<`, 55, 4},
		{"/access?q=g", `<code>(a\.\d+)`, 55, 2},
		{"/audit", `minor quiet">(\d+)<`, int(c.auditHead()), 2},
		{"/audit?act=grant_add&by=admin", `minor quiet">(\d+)<`, 56, 2},
		{"/audit?mailbox=a.0007.x", `<code>(a\.\d+)`, 1, 1},
	} {
		rows, pages := s.rows(want.path, want.pattern)
		distinct := len(slices.Compact(slices.Sorted(slices.Values(rows))))
		if len(rows) != want.rows || distinct != want.rows || pages != want.pages {
			t.Errorf("%s: %d rows, %d distinct, on %d pages; want %+v", want.path, len(rows), distinct, pages, want)
		}
	}
	s.shows("/audit", "<code>a.0054.x</code>")
	if text := s.shows("/audit?by=adm&mailbox=0007", "<code>a.0007.x</code>"); strings.Contains(text, "a.0008.x") {
		t.Error("a part of one name finds another mailbox")
	}
}

func TestInbox(t *testing.T) {
	t.Parallel()
	c, ctx := startCluster(t, local.Options{Nodes: 1}, ""), t.Context()
	_, err := c.shop.SetMailbox(ctx, "shop", client.OpensSetting(client.OpensLarge))
	check(t, err)
	s, large := newSite(t, sessionOf(c.shop, service)), strings.Repeat("large ", 200_000)
	for range 2 { // as after a double click
		s.post("/inbox/new", "key=K&to=shop&body="+url.QueryEscape("pay \u202e001\x1b"))
	}
	s.shows("/inbox/shop/1", `pay \u202e001\u001b`)
	shown := hiddenFields(s.shows("/inbox/shop/1", "signed name"))
	_, err = c.shop.Send(ctx, "shop", []byte("<html>\x00"), client.ContentType("text/html"))
	check(t, err)
	if text := s.shows("/inbox/shop/2", "is not text"); strings.Contains(content(text), "<html>") {
		t.Error("a binary body is shown")
	}
	uploaded, err := c.shop.SendReader(ctx, "shop", strings.NewReader(large))
	check(t, err)
	link := downloadLink(s.shows(fmt.Sprint("/inbox/shop/", uploaded.Seq), "Download"))
	if r := s.get(link); r.text != large {
		t.Errorf("the download of a large body has %d bytes: %.200s", len(r.text), content(r.text))
	}
	s.post("/inbox/shop/1", "key=A&body=first"+shown)
	s.post("/inbox/shop/1", "key=B&body=second"+shown)
	stored, err := client.Collect(c.shop.Peek(ctx, client.PeekFilter{Mailbox: "shop"}))
	check(t, err)
	if len(stored) != 5 || stored[0].Attempts != 0 || !ops.IsAnswer(stored[4].Message) ||
		!slices.Equal(stored[4].Message.Correlation, stored[0].ID[:]) {
		t.Errorf("the mailbox has %d messages, of which the last is %+v", len(stored), stored[len(stored)-1].Message)
	}
	if r := s.get("/inbox/shop/99"); r.status != http.StatusNotFound {
		t.Errorf("a missing message has the status %d", r.status)
	}
}

func TestLocalAdmitsOnlyItsBrowser(t *testing.T) {
	t.Parallel()
	c, links := startCluster(t, local.Options{Nodes: 1}, ""), make(chan string, 4)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	l := &Local{Client: c.shop, Log: slog.Default(), OnLink: func(link string) { links <- link }}
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- l.Serve(ctx, listener) }()
	defer func() { stop(); check(t, <-ended) }()

	get := func(url, host string, cookies ...*http.Cookie) (*http.Response, string) {
		r, err := http.NewRequest(http.MethodGet, url, nil)
		check(t, err)
		r.Host, r.Close = host, true
		for _, cookie := range cookies {
			r.AddCookie(cookie)
		}
		response, err := new(http.Transport).RoundTrip(r)
		check(t, err)
		defer response.Body.Close()
		body, _ := io.ReadAll(response.Body)
		return response, string(body)
	}
	link := <-links
	base, _, _ := strings.Cut(link, "/open")
	if r, _ := get(link, "rebound.test"); r.StatusCode != http.StatusMisdirectedRequest {
		t.Errorf("another host name gets %s", r.Status)
	}
	r, _ := get(link, "")
	cookie := r.Cookies()[0]
	if len(cookie.Path) < 26 || !strings.HasSuffix(base+"/", cookie.Path) || !cookie.HttpOnly {
		t.Errorf("other ports or scripts would get the cookie %+v", cookie)
	}
	for _, url := range []string{link, base + "/open", base + "/inbox", base + "/inbox/shop/1/body"} {
		if r, _ := get(url, "", &http.Cookie{Name: cookieName, Value: "guess"}); r.StatusCode != http.StatusForbidden {
			t.Errorf("%s without the cookie gets %s", url, r.Status)
		}
	}
	if _, body := get(base+"/access", "", cookie); !strings.Contains(body, "Add a grant") {
		t.Errorf("a service with the admin permission gets %s", content(body))
	}
}

func TestLocalLinkLeadsToTheRefusedStep(t *testing.T) {
	t.Parallel()
	c, links := startCluster(t, local.Options{Nodes: 1}, ""), make(chan string, 4)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	l := &Local{Client: c.shop, Log: slog.Default(), OnLink: func(link string) { links <- link }}
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- l.Serve(ctx, listener) }()
	defer func() { stop(); check(t, <-ended) }()

	link := <-links
	base, _, _ := strings.Cut(link, "/open")
	origin, secret := base[:len(base)-26], base[len(base)-26:]
	earlier := origin + strings.Repeat("A", 26)
	const pause, question = "mailbox=shop&pause=both&confirm=yes", "/do/pause?mailbox=shop&pause=both"
	for _, step := range []struct{ url, form, header, want string }{
		{base + "/mailboxes?q=sh", "", "", "/mailboxes?q=sh"},
		{base + "/do/pause", pause, "", question},
		{base + "/inbox/new", "to=shop&key=A&body=private", "", "/inbox/new?to=shop"},
		{earlier + "/mailboxes/shop?period=6h", "", "", "/mailboxes/shop?period=6h"},
		{earlier + "/do/pause", pause, "", question},
		{earlier + question, "", "Sec-Fetch-Site", "/"},
		{earlier + "/nodes", "", "Sealmq-Refresh", "/"},
	} {
		jar, _ := cookiejar.New(nil)
		browser := http.Client{Jar: jar}
		r, err := http.NewRequest(http.MethodGet, step.url, strings.NewReader(step.form))
		check(t, err)
		if step.form != "" {
			r.Method = http.MethodPost
			r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		}
		if step.header != "" {
			r.Header.Set(step.header, "cross-site")
		}
		refusal, err := browser.Do(r)
		check(t, err)
		whole, _ := httputil.DumpResponse(refusal, true)
		leaks := strings.HasPrefix(step.url, earlier) && strings.Contains(string(whole), secret)
		if refusal.StatusCode != http.StatusForbidden || leaks {
			t.Errorf("%s gets %s", step.url, whole)
		}
		for _, want := range []string{step.want, "/"} { // The second link finds nothing left to resume.
			shown, err := browser.Get(link)
			check(t, err)
			shown.Body.Close()
			if got := shown.Request.URL.String(); got != base+want || shown.StatusCode != http.StatusOK {
				t.Errorf("after %s, the link leads to %s with %s", step.url, got, shown.Status)
			}
			link = <-links
		}
	}
	_, err = c.shop.Send(ctx, "shop", nil, client.FailFast())
	check(t, err) // The mailbox is not paused.
}

func TestEverySettingHasAField(t *testing.T) {
	var have []wire.Setting
	for _, g := range settingGroups {
		for _, s := range g.Settings {
			if id, _ := wire.ParseSetting(s.Name); id == s.id {
				have = append(have, id)
			}
		}
	}
	if slices.Sort(have); !slices.Equal(have, wire.Settings()) {
		t.Errorf("the form has %v, and the settings are %v", have, wire.Settings())
	}
}

func TestNoticeIsShownOnlyToItsSession(t *testing.T) {
	t.Parallel()
	c := startCluster(t, local.Options{Nodes: 1}, "")
	first, second := sessionOf(c.admin, Operator), sessionOf(c.admin, Operator)
	first.ID, second.ID = "1", "2"
	s := newSite(t, first)
	result := s.post("/do/invite", "who=eve&role=viewer").location
	s.shows(result, "<code>eve.")
	if s.as = second; strings.Contains(s.get(result).text, "<code>eve.") {
		t.Error("another session sees the invitation")
	}
}
