package clienttest_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/test/sim/bubble"
	"github.com/sealmq/sealmq/test/sim/simnet"
)

func TestTopics(t *testing.T) {
	t.Parallel()
	cluster := clienttest.StartWith(inMemory{t}, clienttest.Options{NoGrants: true})
	ctx, shop := t.Context(), cluster.Client("shop")
	cluster.Grant("shop", "send", "orders.created.>")
	publish := func(want string, opts ...client.SendOption) client.Published {
		t.Helper()
		p, err := shop.Publish(ctx, "orders.*.>", []byte("order"), opts...)
		var got []string
		for _, r := range p.Recipients {
			got = append(got, r.Mailbox)
		}
		if err != nil || fmt.Sprint(got, len(p.Skipped)) != want {
			t.Fatalf("sent to %v and skipped %d, want %s: %v", got, len(p.Skipped), want, err)
		}
		return p
	}
	subscribe := func(name, mailbox string, settings ...client.Setting) *service {
		s := serviceOf(t, cluster, name)
		cluster.Grant(name, "manage", mailbox)
		sure(s.CreateMailbox(ctx, mailbox, client.With(settings...)))
		return s
	}
	_, err := shop.Publish(ctx, "orders.*.>", nil)
	wantCode(t, err, client.CodeNotFound)

	billing := subscribe("billing", "orders.created.billing", client.OpensSetting(client.OpensAll))
	subscribe("billing", "orders.paid.billing") // shop may not send there
	publish("[orders.created.billing] 0", client.Key("17"))
	audit := subscribe("audit", "orders.created.audit")
	p := publish("[orders.created.audit orders.created.billing] 0", client.Key("17"))
	if first, second := p.Recipients[0], p.Recipients[1]; first.Duplicate || !second.Duplicate || !second.Shared {
		t.Errorf("%+v", p)
	}
	audit.rekey()
	shop = cluster.Client("shop")
	publish("[orders.created.audit orders.created.billing] 0")
	for mailbox, owner := range map[string]*service{"orders.created.audit": audit, "orders.created.billing": billing} {
		if got := sure(owner.Receive(ctx, mailbox, client.Max(9))); len(got) != 2 || string(got[1].Body) != "order" {
			t.Errorf("%s has %d messages", mailbox, len(got))
		}
	}

	// A publisher notices within five minutes that a title was withdrawn.
	withdrawTitle(t, cluster, "audit", "orders.created.audit")
	cluster.Advance(5 * time.Minute)
	publish("[orders.created.billing] 1")
	sure(0, billing.DeleteMailbox(ctx, "orders.created.billing"))
	_, err = shop.Publish(ctx, "orders.*.>", nil)
	wantCode(t, err, client.CodeKeyChanged)

	// Only Publish takes a pattern.
	_, err = shop.Send(ctx, "orders.created.>", nil)
	wantCode(t, err, client.CodeBadRequest)
	results, _ := shop.Fanout(ctx, []string{"orders.created.*"}, nil)
	wantCode(t, results[0].Err, client.CodeBadRequest)
	_, err = shop.Send(ctx, "orders.created.audit", nil, client.ReceiptTo("orders.>"))
	wantCode(t, err, client.CodeBadRequest)
	_, err = shop.Publish(ctx, "orders.>.x", nil)
	wantCode(t, err, client.CodeBadRequest)

	names := make([]string, 1000)
	for i := range names {
		names[i] = fmt.Sprint("orders.created.many.", i)
	}
	cluster.Grant("audit", "manage", "orders.created.>")
	sure(audit.CreateMailboxes(ctx, names))
	_, err = shop.Publish(ctx, "orders.*.>", nil)
	wantCode(t, err, client.CodeTooLarge)
	if n := sure(audit.ShowMailbox(ctx, "orders.created.audit")).NextSeq; n != 3 {
		t.Errorf("the refused message has made the next number %d", n)
	}
}

func TestFullSubscriber(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		simnet.New(t, simnet.Options{})
		cluster := clienttest.StartWith(inMemory{t}, clienttest.Options{NoGrants: true})
		ctx, shop := t.Context(), cluster.Client("shop")
		cluster.Grant("shop", "send", "news.>")
		for _, name := range []string{"audit", "billing"} {
			owner := cluster.Client(name)
			cluster.Grant(name, "manage", "news."+name)
			sure(owner.CreateMailbox(ctx, "news."+name))
		}
		audit := cluster.Client("audit")
		sure(audit.SetMailbox(ctx, "news.audit", client.MaxMessagesSetting(1)))
		sure(shop.Publish(ctx, "news.>", nil))

		_, err := shop.Publish(ctx, "news.>", nil, client.Key("2"), client.FailFast())
		if wantCode(t, err, client.CodeFull); !strings.Contains(err.Error(), "news.audit") {
			t.Errorf("the error does not name the mailbox: %v", err)
		}
		sure(0, sure(audit.Receive(ctx, "news.audit"))[0].Ack(ctx))
		again := sure(shop.Publish(ctx, "news.>", nil, client.Key("2"), client.FailFast())).Recipients
		if again[0].Duplicate || !again[1].Duplicate {
			t.Errorf("the repetition came to %+v", again)
		}

		// By default, the call waits for the subscriber, until that is removed.
		began := time.Now()
		time.AfterFunc(10*time.Second, func() { withdrawTitle(t, cluster, "audit", "news.audit") })
		p, err := shop.Publish(ctx, "news.>", nil)
		if waited := time.Since(began); err != nil || len(p.Skipped) != 1 || waited < 10*time.Second {
			t.Errorf("after %v: %+v, %v", waited, p, err)
		}
	})
}

// The pins refuse the new owner until it has an exact title. That is a failure, whereas a skip would go unnoticed.
func TestRunningPublisherDoesNotSkipANewOwner(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		simnet.New(t, simnet.Options{})
		cluster := clienttest.StartWith(inMemory{t}, clienttest.Options{NoGrants: true})
		ctx, shop, first, second := t.Context(), cluster.Client("shop"), cluster.Client("a"), cluster.Client("b")
		cluster.Grant("shop", "send", "news.>")
		cluster.Grant("a", "manage", "news.box")
		sure(first.CreateMailbox(ctx, "news.box"))
		sure(shop.Publish(ctx, "news.>", nil))
		time.Sleep(6 * time.Minute) // The first session is short, and the next one lasts an hour.
		sure(shop.Publish(ctx, "news.>", nil))

		sure(0, first.DeleteMailbox(ctx, "news.box"))
		withdrawTitle(t, cluster, "a", "news.box")
		time.Sleep(6 * time.Minute)
		cluster.Grant("b", "manage", "news.*")
		sure(second.CreateMailbox(ctx, "news.box"))
		p, err := shop.Publish(ctx, "news.>", nil)
		if _, changed := errors.AsType[*client.OwnerChangedError](err); !changed || len(p.Skipped) > 0 {
			t.Errorf("%+v, %v", p, err)
		}
		cluster.Grant("b", "manage", "news.box")
		sure(shop.Publish(ctx, "news.>", nil))
		sure(0, sure(second.Receive(ctx, "news.box"))[0].Ack(ctx))
	})
}

func withdrawTitle(t *testing.T, cluster *clienttest.Cluster, owner, mailbox string) {
	like := &org.Statement{Kind: org.Title, Subject: owner, Resource: mailbox}
	title := sure(sure(ca.OpenOrganisation(caOf(cluster))).Registered(like))
	sure(0, admin.New(cluster.Admin()).WithdrawTitles(t.Context(), ca.Encode(title)))
}
