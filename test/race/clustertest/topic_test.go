package clustertest

import (
	"fmt"
	"slices"
	"testing"
	"time"

	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/test/sim/bubble"
	"github.com/sealmq/sealmq/test/sim/simnet"
	"github.com/sealmq/sealmq/wire"
)

func listTopic() *wire.MailboxList {
	m := &wire.MailboxList{Prefix: "news.", Limit: wire.PageItems}
	m.SetTopic("news.>")
	return m
}

func TestEveryNodeListsANewSubscriber(t *testing.T) { Simulate(t, testEveryNodeListsANewSubscriber) }

func testEveryNodeListsANewSubscriber(t *testing.T) {
	c := StartCluster(t, 4, 4, nil) // Each node lacks a group.
	c.Grant(t, "ada", wire.ActionManage, "news.>")
	c.Grant(t, "shop", wire.ActionSend, "news.>")
	var conns []*Conn
	for _, node := range c.Up() {
		conns = append(conns, c.Dial(t, node, "shop"))
	}
	for count := 1; count <= 12; count++ {
		c.Mailbox(t, "ada", fmt.Sprint("news.", count))
		for i := range conns {
			conn := conns[(count+i)%len(conns)]
			if page := Retry[*wire.MailboxListReply](t, conn, listTopic()); len(page.Items) != count {
				t.Fatalf("a node lists %d of %d subscribers", len(page.Items), count)
			}
		}
	}
}

// A follower learns of a commit only with the next entry. A topic's listing must not wait for that.
func TestTopicListingWaitsForNoSend(t *testing.T) { Simulate(t, testTopicListingWaitsForNoSend) }

func testTopicListingWaitsForNoSend(t *testing.T) {
	c := StartCluster(t, 3, 1, nil)
	box := c.Owned(t, "ada", "news.ada")
	c.Grant(t, "shop", wire.ActionSend, "news.>")
	leader, follower, sender := c.Leading(t, "shop", "news.ada"), c.Follower(t, "shop", "news.ada"), NewSender(box)
	time.Sleep(5 * time.Second) // The groups reach the newest level.
	for range 10 {
		sender.Put(leader, 1)
		began := time.Now()
		Expect[*wire.MailboxListReply](t, follower.Call(listTopic()))
		if trips := time.Since(began) / (2 * Latency); trips > 2 {
			t.Fatalf("the listing took %d round trips", trips)
		}
	}
}

func TestDeposedLeaderListsNoTopic(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		network := simnet.New(t, simnet.Options{MinLatency: Latency})
		c := StartCluster(t, 3, 1, nil)
		c.Owned(t, "ada", "news.early")
		c.Grant(t, "shop", wire.ActionSend, "news.>")
		time.Sleep(5 * time.Second)
		stale := c.LeaderOf(t, 1)
		conn := c.Dial(t, stale, "shop")
		Retry[*wire.MailboxListReply](t, conn, listTopic())

		for _, n := range slices.DeleteFunc(c.Up(), func(n string) bool { return n == stale }) {
			network.Hold(network.Host(c.Host(stale)), network.Host(c.Host(n)))
			network.Hold(network.Host(c.Host(n)), network.Host(c.Host(stale)))
		}
		if c.Node(stale).Control().Fresh() {
			Expect[*wire.Failure](t, conn.Call(listTopic()))
		} else {
			t.Error("the node refuses all requests already, so the test proves nothing")
		}
	})
}
