package pipeline

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"
)

// severalEach is a number of consecutive orders among which each customer has some.
const severalEach = 36

// A savedState is a backup, with the number of the ledger's orders when it was complete. It cannot have later ones.
type savedState struct {
	backup
	orders int
}

// backUpWithBacklog creates a backup in which pricing is paused and has a backlog. That is handled right afterwards,
// so a restore brings back inputs whose outputs it loses.
func (p *pipeline) backUpWithBacklog() savedState {
	const backlog = 10
	p.pauseWithBacklog(pricingMailbox, backlog)
	b := p.cluster.createBackup()
	if b.Messages < backlog {
		p.t.Fatalf("the backup has only %d messages", b.Messages)
	}
	p.ledger.recordOrders(p.orders.readOrders())
	p.cluster.setMailbox(pricingMailbox, "pause=none")
	return savedState{b, len(p.ledger.orders)}
}

func (p *pipeline) pauseWithBacklog(mailbox string, messages int) {
	p.cluster.setMailbox(mailbox, "pause=receive")
	p.await(fmt.Sprintf("%d messages in %s", messages, mailbox), func() bool {
		return p.cluster.showMailbox(mailbox).countMessages() >= messages
	})
}

// listStoredOrders returns the orders that a mailbox has, as its owner sees them.
func (p *pipeline) listStoredOrders(mailbox string) (ids []string) {
	owner := services[slices.Index(mailboxes, mailbox)].name
	bodies := p.cluster.run("--context", p.cluster.credentialsOf(owner), "replay", mailbox, "--delimiter", `\n`)
	for body := range strings.Lines(string(bodies)) {
		var message struct{ ID string }
		check(p.t, json.Unmarshal([]byte(body), &message))
		ids = append(ids, message.ID)
	}
	return ids
}

// listOrdersAtRisk returns the orders in a mailbox that are newer than a backup, and have no invoice yet.
func (p *pipeline) listOrdersAtRisk(mailbox string, saved savedState) []string {
	stored := p.listStoredOrders(mailbox)
	p.ledger.recordOrders(p.orders.readOrders())
	unfinished := p.ledger.judgeEffects(p.invoices.readEffects("invoices"))[missing]
	return slices.DeleteFunc(stored, func(id string) bool {
		return p.ledger.position[id] < saved.orders || !slices.Contains(unfinished, id)
	})
}

// A disaster is what the loss of the cluster has interrupted.
type disaster struct {
	heldOrders []string // for each worker of pricing, the order of its held handler
	lostOrders []string // what the cluster had confirmed to the shop's relay, and nobody has handled
}

// loseCluster destroys the cluster while each mailbox has confirmed messages that nobody has handled, and while a
// handler of pricing is held in each language. It restores the backup, and leaves the cluster closed.
func (p *pipeline) loseCluster(saved savedState) (d disaster) {
	p.awaitProgress()
	p.pauseWithBacklog(invoiceMailbox, severalEach)
	p.pauseWithBacklog(billingMailbox, severalEach)
	// The step of a held handler would overtake the earlier outputs for its customer, which are about to be lost.
	d.heldOrders = p.holdWorkers(p.listWorkers(pricingMailbox), "before")
	p.pauseWithBacklog(pricingMailbox, severalEach)
	for _, mailbox := range mailboxes {
		lost := p.listOrdersAtRisk(mailbox, saved)
		if len(lost) == 0 {
			p.t.Fatalf("%s has no message that is newer than the backup", mailbox)
		}
		p.t.Logf("%s loses at least %d confirmed messages that nobody has handled", mailbox, len(lost))
		if mailbox == pricingMailbox {
			d.lostOrders = lost
		}
	}
	p.cluster.destroy()
	p.cluster.restore(saved.backup)
	restored := 0
	for _, mailbox := range mailboxes {
		restored += p.cluster.showMailbox(mailbox).countMessages()
	}
	if restored != saved.Messages {
		p.t.Fatalf("the restored cluster has %d messages, and the backup %d", restored, saved.Messages)
	}
	return d
}

// releaseHeldHandlers lets the held handlers continue, calls meanwhile, and checks that their steps are refused.
func (p *pipeline) releaseHeldHandlers(d disaster, meanwhile func()) {
	workers := p.listWorkers(pricingMailbox)
	var earlierOutput []int
	for _, w := range workers {
		earlierOutput = append(earlierOutput, len(w.readFile("stdout")))
		w.releaseHold()
	}
	meanwhile()
	for i, w := range workers {
		var output string
		p.await("the end of the held handler of "+w.name, func() bool {
			output = w.readFile("stdout")[earlierOutput[i]:]
			return strings.Contains(output, d.heldOrders[i])
		})
		if !strings.Contains(output, "failed "+d.heldOrders[i]+" lease_lost\n") {
			p.t.Fatalf("%s has held %s across the restore, and then printed:\n%s", w.name, d.heldOrders[i], output)
		}
	}
}

// restoreCluster is a restore with an undisturbed repair. The held handlers continue once the repair has begun.
func (p *pipeline) restoreCluster(saved savedState) {
	d := p.loseCluster(saved)
	p.cluster.open()
	p.await("a message from the shop's relay", func() bool {
		return p.cluster.showMailbox(pricingMailbox).countMessages() > saved.Messages
	})
	p.releaseHeldHandlers(d, func() {})
	p.cluster.setMailbox(pricingMailbox, "pause=none")
}

// restoreClusterAndKillRelays is a restore in which a full mailbox stops the shop's repair halfway, and all relays are
// killed then. The held handlers continue while the cluster is still closed, so their steps are retried into it.
func (p *pipeline) restoreClusterAndKillRelays(saved savedState) {
	d := p.loseCluster(saved)
	p.cluster.setMailbox(pricingMailbox, fmt.Sprintf("max-messages=%d", saved.Messages+severalEach))
	restored := p.cluster.showMailbox(pricingMailbox).countMessages()
	p.releaseHeldHandlers(d, p.cluster.open)
	p.await("the first repeated rows", func() bool {
		return p.cluster.showMailbox(pricingMailbox).countMessages() > restored
	})
	relays := slices.Concat(p.shopRelays, p.billingRelays)
	for _, relay := range relays {
		relay.kill()
	}
	stored := p.listStoredOrders(pricingMailbox)
	if !slices.ContainsFunc(d.lostOrders, func(id string) bool { return !slices.Contains(stored, id) }) {
		p.t.Fatal("the repair was complete before the kill")
	}
	p.t.Logf("the relays were killed after %d repeated rows", len(stored)-restored)
	p.cluster.setMailbox(pricingMailbox, "max-messages=none", "pause=none")
	for _, i := range p.random.Perm(len(relays)) {
		relays[i].start()
		time.Sleep(time.Duration(p.random.IntN(200)) * time.Millisecond)
	}
}
