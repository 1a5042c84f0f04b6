package clienttest_test

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/doctor"
	"github.com/sealmq/sealmq/manage/ops"
)

// newsroom has the publisher shop, whose only permission is to send, and the subscribers ann and bob.
type newsroom struct {
	*testing.T
	cluster   *clienttest.Cluster
	signer    *ca.Organisation
	shop, ann *client.Client
	events    chan client.Event
}

// newNewsroom creates news.ann without a title.
func newNewsroom(t *testing.T) *newsroom {
	cluster := clienttest.StartWith(inMemory{t}, clienttest.Options{NoGrants: true})
	n := &newsroom{
		T: t, cluster: cluster, signer: sure(ca.OpenOrganisation(caOf(cluster))),
		events: make(chan client.Event, 100),
	}
	n.shop, n.ann = n.connect("shop"), n.connect("ann")
	cluster.Grant("shop", "send", "news.>")
	cluster.Grant("bob", "manage", "news.bob")
	sure(n.connect("bob").CreateMailbox(t.Context(), "news.bob"))
	grant := admin.GrantSpec{Subject: "ann", Actions: "manage", Resource: "*.ann"}
	_, _, err := admin.New(cluster.Admin()).EnsureGrant(t.Context(), grant)
	sure(0, err)
	sure(n.ann.CreateMailbox(t.Context(), "news.ann"))
	return n
}

func (n *newsroom) connect(name string) *client.Client {
	o := n.cluster.Identity(name)
	o.OnEvent = func(e client.Event) {
		if e.Kind == client.EventWarning || e.Kind == client.EventSkipped {
			n.events <- e
		}
	}
	return n.cluster.Connect(o)
}

func (n *newsroom) wantEvent(pattern string) {
	n.Helper()
	select {
	case e := <-n.events:
		if !regexp.MustCompile(pattern).MatchString(e.String()) {
			n.Errorf("the event is %v, want %s", e, pattern)
		}
	case <-time.After(time.Minute):
		n.Fatalf("no event %s", pattern)
	}
}

func (n *newsroom) upload(s *org.Statement, err error) *org.Statement {
	sure(0, admin.New(n.cluster.Admin()).PutStatements(n.Context(), ca.Encode(sure(s, err))))
	return s
}

// wantFindings requires that explain and doctor tell the same to the owner, the publisher and an operator.
func (n *newsroom) wantFindings(pattern string) {
	n.Helper()
	for _, c := range []*client.Client{n.ann, n.shop, n.cluster.Admin()} {
		facts := doctor.NewFacts()
		facts.AskCluster(n.Context(), c)
		found := slices.DeleteFunc(doctor.Diagnose(facts), func(f doctor.Finding) bool {
			return !slices.Contains([]string{"mailboxes_in_trouble", "mailbox_check", "check_failed"}, f.ID)
		})
		for _, said := range []any{found, sure(ops.ExplainMailbox(n.Context(), c, "news.ann")).Causes} {
			if !regexp.MustCompile(pattern).MatchString(fmt.Sprint(said)) {
				n.Errorf("%s is told %v, want %s", c.Principal(), said, pattern)
			}
		}
	}
}

// publish requires that bob gets his copy, and that ann's is skipped or fails.
func (n *newsroom) publish(fails bool, opts ...client.SendOption) {
	n.Helper()
	p, err := n.shop.Publish(n.Context(), "news.>", nil, opts...)
	if errors.Is(err, client.CodeKeyChanged) != fails || (len(p.Skipped) == 0) != fails ||
		p.Recipients[len(p.Recipients)-1].Err != nil {
		n.Errorf("published %+v: %v", p, err)
	}
}

func TestLifeOfATitleIsSeen(t *testing.T) {
	t.Parallel()
	n := newNewsroom(t)
	n.wantEvent("^warning news.ann: .*sealmq org title ann news.ann")
	n.wantFindings("unsigned.*has no signed title")
	title := n.upload(n.signer.SignTitle("ann", "news.ann", 9*time.Hour))
	n.wantFindings(`^\[\]$`)
	n.cluster.Advance(7 * time.Hour)
	n.wantFindings("signature_ending.* expires at ")
	n.cluster.Advance(3 * time.Hour)
	n.wantFindings("unsigned.*title for the mailbox that expired")
	n.publish(true)
	n.wantEvent("^skipped news.ann: .*expired")

	sure(0, admin.New(n.cluster.Admin()).WithdrawTitles(t.Context(), ca.Encode(title)))
	n.wantFindings("unsigned.*has no signed title")
	n.publish(false)
	n.publish(true, client.RequireAll())
	n.publish(true, client.AllowOwners("ann"))
}

func TestAnotherSignedKeyIsSeen(t *testing.T) {
	t.Parallel()
	n := newNewsroom(t)
	n.upload(n.signer.SignTitle("ann", "*.ann", 0))
	n.upload(n.signer.SignName("ann", sure(envelope.NewIdentity("ann")).PublicKey(), 0))
	n.wantFindings("unsigned.*is not the key that the organisation has signed")
	n.publish(true)
	names := sure(doctor.ReadNames(t.Context(), n.cluster.Admin(), [32]byte{}))
	if unsigned := fmt.Sprint(names.Unsigned()); unsigned != "[ann]" {
		t.Errorf("org status lists %s as unsigned", unsigned)
	}
}

func TestRefusedSendsAreSeen(t *testing.T) {
	t.Parallel()
	n, ctx := newNewsroom(t), t.Context()
	n.upload(n.signer.SignTitle("ann", "news.ann", 0))
	sure(n.shop.Send(ctx, "news.ann", nil))
	sure(n.ann.SetMailbox(ctx, "news.ann", client.MaxMessagesSetting(1)))
	n.wantFindings("full")
	if d := sure(ops.ExplainMailbox(ctx, n.shop, "news.ann")); !d.ForSender || d.Ready != 0 {
		t.Errorf("a sender sees %+v", d)
	}
	_, err := ops.ExplainMailbox(ctx, n.ann, "news.bob")
	wantCode(t, err, client.CodePermissionDenied)
	sure(n.ann.SetMailbox(ctx, "news.ann", client.PauseSetting(true, false)))
	n.wantFindings("paused")

	sure(0, n.ann.DeleteMailbox(ctx, "news.ann"))
	sure(n.cluster.Admin().CreateMailboxes(ctx, []string{"news.ann"}))
	n.cluster.Grant("ann", "stat", "news.ann")
	n.cluster.Advance(2 * time.Hour)
	n.wantFindings("no_key")
}
