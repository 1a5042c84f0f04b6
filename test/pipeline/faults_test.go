package pipeline

import "time"

// Each fault happens while orders are being placed, and fails the test unless it has had its effect.

// killRelays kills each replica in turn, so one of the kills hits the active one, and each replica works alone once.
func (p *pipeline) killRelays() {
	for _, replica := range p.random.Perm(2) {
		victims := []*process{p.shopRelays[replica], p.billingRelays[1-replica]}
		for _, relay := range victims {
			time.Sleep(time.Duration(p.random.IntN(200)) * time.Millisecond)
			relay.kill()
		}
		p.awaitProgress()
		for _, relay := range victims {
			relay.start()
		}
	}
}

// holdWorkers has each of these workers hold a message, and returns the orders in those.
func (p *pipeline) holdWorkers(workers []*worker, moment string) (orders []string) {
	for _, w := range workers {
		w.askToHold(moment)
	}
	for _, w := range workers {
		p.await(w.name+" to hold a message", func() bool { return w.findHeldOrder() != "" })
		orders = append(orders, w.findHeldOrder())
	}
	return orders
}

// killWorkers kills every worker after its handler has had its effect, and before its ack.
func (p *pipeline) killWorkers() {
	orders := p.holdWorkers(p.workers, "after")
	for _, i := range p.random.Perm(len(p.workers)) {
		p.workers[i].kill()
		p.workers[i].releaseHold()
		p.workers[i].start()
	}
	for i, w := range p.workers {
		p.await("a second handling of the message of "+w.name, func() bool {
			return p.countHandlings(w.mailbox, orders[i]) >= 2
		})
	}
}

// killLeader kills the node that leads the group of a mailbox, and starts it again once orders pass without it.
func (p *pipeline) killLeader() {
	mailbox := mailboxes[p.random.IntN(len(mailboxes))]
	var leader string
	p.await("a leader of "+mailbox, func() bool {
		leader = p.cluster.findLeader(mailbox)
		return leader != ""
	})
	p.cluster.nodes.KillNode(leader)
	p.awaitProgress()
	p.await("another leader", func() bool {
		successor := p.cluster.findLeader(mailbox)
		return successor != "" && successor != leader
	})
	p.cluster.startNodes(leader)
	p.await("a healthy cluster", p.cluster.isHealthy)
}

// restartDatabases crashes both servers. The second stays down until a handler has failed for that reason.
func (p *pipeline) restartDatabases() {
	countFailures := func() (count int) {
		for _, w := range p.workers {
			count += len(w.listEvents("failed"))
		}
		return count
	}
	for _, d := range p.listDatabases() {
		d.disconnect()
	}
	earlierFailures := countFailures()
	p.effectServer.Stop()
	p.await("a handler that fails", func() bool { return countFailures() > earlierFailures })
	p.orderServer.Restart(p.t)
	p.effectServer.Restart(p.t)
	p.awaitProgress()
}

// rekeyServices changes the identity key of every service, while its programs run.
func (p *pipeline) rekeyServices() {
	for _, i := range p.random.Perm(len(services)) {
		service := services[i].name
		former := p.cluster.showFingerprint(service)
		p.cluster.rekey(service)
		if p.cluster.showFingerprint(service) == former {
			p.t.Fatalf("%s still has the key %q", service, former)
		}
	}
	p.awaitProgress()
}

// restoreOrderDatabase takes the sender's database back to a backup, so that new rows get the numbers of earlier ones.
func (p *pipeline) restoreOrderDatabase() {
	backup := p.orderServer.TakeBackup(p.t)
	const newestPosition = "SELECT max(position) FROM orders"
	// A recovery skips up to 32 numbers of a sequence.
	enough := p.orders.queryNumber(newestPosition) + 64
	p.await("orders after the backup", func() bool { return p.orders.queryNumber(newestPosition) > enough })
	p.audit()
	highest := p.orders.queryNumber(newestPosition)

	p.orders.disconnect()
	p.orderServer.RestoreBackup(p.t, backup)
	restored := p.orders.queryNumber(newestPosition)
	p.producer.start()
	p.awaitProgress()
	const query = "SELECT count(*) FROM orders WHERE position > $1 AND position <= $2"
	p.await("new orders with the numbers of lost ones", func() bool {
		return p.orders.queryNumber(query, restored, highest) > 0
	})
	p.t.Logf("the database went back from order %d to %d", highest, restored)
}
