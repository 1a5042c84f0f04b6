package console

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/test/harness"
)

// awaitHolder waits until shop has one receiver, which holds one lease and is not the connection with the id former.
func awaitHolder(t *testing.T, as *client.Client, former string) (found admin.ConnectionInfo) {
	t.Helper()
	harness.Eventually(t, "a receiver holds the message", func() bool {
		list, err := admin.New(as).Connections(t.Context(), admin.ConnectionFilter{Mailbox: "shop"})
		check(t, err)
		if len(list.Items) == 1 {
			found = list.Items[0]
		}
		return found.Leases == 1 && found.Subscriptions == 1 && (former == "" || found.ID != former)
	})
	return found
}

// startHungWorker starts a receiver that acknowledges one message of shop, and never finishes the next.
func (c *testCluster) startHungWorker(source string) {
	o := client.FromContext(c.Context).As("shop")
	o.Name, o.Instance = "till/1.2\x1b[2J", "<img src=x>"+strings.Repeat("y", 9000)
	worker, ctx, stopped := c.connect(o), c.t.Context(), make(chan struct{})
	for _, body := range []string{"easy", "hard"} {
		_, err := c.shop.Send(ctx, "shop", []byte(body))
		check(c.t, err)
	}
	go func() {
		defer close(stopped)
		worker.Work(ctx, source, func(_ context.Context, m *client.Message) error {
			if string(m.Body) == "hard" {
				<-ctx.Done()
			}
			return nil
		})
	}()
	c.t.Cleanup(func() { <-stopped })
}

func TestReceiverIsShownAndClosed(t *testing.T) {
	t.Parallel()
	c := startCluster(t, local.Options{Nodes: 1, Groups: 2}, "")
	c.startHungWorker("*")
	ann, vic := c.person("ann", Operator), c.person("vic", Viewer)
	s := newSite(t, vic)
	s.shows("/mailboxes/shop", "Last acknowledgement")
	held := awaitHolder(t, c.admin, "")
	for _, path := range []string{"/mailboxes/shop", "/connections?sort=-leases", "/connections?mailbox=shop"} {
		s.shows(path, " till/1.2?[2J<")
		w := httptest.NewRecorder()
		s.site.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
		if !strings.Contains(w.Body.String(), ">&lt;img src=x&gt;"+strings.Repeat("y", 117)+"<") {
			t.Errorf("%s does not show the instance as bounded text", path)
		}
	}
	s.shows("/connections?q=TILL", "<h2>1 connection<")

	form := "who=shop&id=" + held.ID
	if r := s.post("/do/close-connection", form+"&confirm=yes"); r.status != http.StatusForbidden {
		t.Errorf("a viewer gets %d", r.status)
	}
	s.as = ann
	s.shows(s.post("/do/close-connection", form).location, "It has 1 subscription and 1 lease.")
	s.act("close-connection", form, "Closed the connection of shop", "sealmq connection close "+held.ID)
	s.act("close-connection", form, "has closed already")
	s.shows("/audit?by=ann&act=connection_close", held.ID)
	awaitHolder(t, c.admin, held.ID)
}

func TestServiceSeesOnlyItsOwnConnections(t *testing.T) {
	t.Parallel()
	c, ctx := startCluster(t, local.Options{Nodes: 1}, ""), t.Context()
	c.startHungWorker("shop")
	check(t, harness.CreateIdentity(c.Dir, "watch", pki.Service, 0))
	check(t, harness.Grant(ctx, c.admin, c.Dir, "watch", "stat", ">"))
	watch := c.connectAs("watch")
	if got := awaitHolder(t, watch, ""); got.Principal != "shop" || got.ID+got.Address+got.Instance+got.Client != "" {
		t.Errorf("stat reveals %+v", got)
	}
	own, err := admin.New(watch).Connections(ctx, admin.ConnectionFilter{})
	check(t, err)
	if slices.ContainsFunc(own.Items, func(c admin.ConnectionInfo) bool { return c.Principal != "watch" }) {
		t.Errorf("a service sees %+v", own)
	}
	s := newSite(t, sessionOf(watch, observer))
	s.shows("/connections", "Only those of watch")
	s.shows("/mailboxes/shop", "An operator can see it")

	operators, err := admin.New(c.shop).Connections(ctx, admin.ConnectionFilter{Principal: "operator/admin"})
	check(t, err)
	err = admin.New(c.shop).CloseConnection(ctx, operators.Items[0].ID)
	if !errors.Is(err, client.CodePermissionDenied) {
		t.Errorf("a service with admin closes an operator's connection: %v", err)
	}
	check(t, admin.New(c.shop).CloseConnection(ctx, own.Items[0].ID))
}
