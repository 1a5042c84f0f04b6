package topics

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/tree"
	"github.com/sealmq/sealmq/test/sim/world"
	"github.com/sealmq/sealmq/wire"
)

var (
	titleWithdrawn = declare("title withdrawn while copies waited for room")
	limitExceeded  = declare("topic outgrew its limit between two publishes")
)

// withdrawTitle has copies wait for a full mailbox, whose owner loses its title and then makes room. The session and
// the pin stay valid, so only the topic's check of each retry keeps the copies out.
func (r *run) withdrawTitle() {
	const topic = "news.full.*"
	b := r.subscribe("news.full.0", owners[0], client.MaxMessagesSetting(1))
	r.publish(r.newPublication(topic))
	var waiting sync.WaitGroup
	for range 2 {
		p := r.newPublication(topic)
		p.isRefused = true
		waiting.Go(func() { r.publish(p) })
	}
	world.Sleep(r.ctx, time.Second)
	signer, err := ca.OpenOrganisation(tree.CADir(r.world.Dir))
	if !r.must("open the organisation", err) {
		return
	}
	title, err := signer.Registered(&org.Statement{Kind: org.Title, Subject: b.owner, Resource: b.name})
	if r.must("read a title", err) {
		r.must("withdraw a title", admin.New(r.world.Admin()).WithdrawTitles(r.ctx, ca.Encode(title)))
	}
	b.isWithdrawn = true
	world.Sleep(r.ctx, callWithin/2)
	_, err = r.clients[b.owner].SetMailbox(r.ctx, b.name, client.MaxMessagesSetting(10))
	r.must("make room", err)
	waiting.Wait()
	r.unsubscribe(b)
	r.world.Count(titleWithdrawn)
}

// exceedLimit makes a listing fail after an early copy has left, and again when there is no recent list.
func (r *run) exceedLimit() {
	const topic = "news.crowd.*"
	b := r.subscribe("news.crowd.first", owners[0])
	b.isCrowded = true
	var names []string
	for i := range wire.FanoutMailboxes {
		names = append(names, fmt.Sprint("news.crowd.", i))
	}
	r.publish(r.newPublication(topic))
	_, err := r.clients[stranger].CreateMailboxes(r.ctx, names)
	r.must("create a crowd", err)
	first, second := r.newPublication(topic), r.newPublication(topic)
	r.publish(first)
	r.publish(second)
	r.unsubscribe(b)
	if b.copies[first.body] > 0 && errors.Is(second.err, client.CodeTooLarge) {
		r.world.Count(limitExceeded)
	}
}
