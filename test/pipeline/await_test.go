package pipeline

import (
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"

	"github.com/sealmq/sealmq/test/testkit/pgtest"
)

// await ends the test if the condition does not become true, or if a process ends by itself.
func (p *pipeline) await(what string, isMet func() bool) {
	p.t.Helper()
	if !p.pollWhileAlive(isMet) {
		p.giveUp(what)
	}
}

// awaitDrain is like await, but waits for as long as handlers succeed. A repair can repeat all orders of a long test.
func (p *pipeline) awaitDrain(what string, isMet func() bool) {
	p.t.Helper()
	countAll := func() (count int) {
		for _, mailbox := range mailboxes {
			count += p.countHandlings(mailbox, "")
		}
		return count
	}
	for earlier := countAll(); !p.pollWhileAlive(isMet); earlier = countAll() {
		if countAll() == earlier {
			p.giveUp(what)
		}
	}
}

func (p *pipeline) pollWhileAlive(isMet func() bool) bool {
	return poll(func() bool {
		for _, process := range p.listProcesses() {
			process.checkAlive()
		}
		return isMet()
	})
}

func (p *pipeline) giveUp(what string) {
	p.t.Helper()
	p.t.Errorf("waited in vain for %s", what)
	p.t.Fatal(p.describeState())
}

func (p *pipeline) describeState() string {
	var text strings.Builder
	for _, mailbox := range mailboxes {
		output, err := p.cluster.try(nil, "mailbox", "explain", mailbox)
		fmt.Fprintf(&text, "%s: %s %v\n", mailbox, output, err)
	}
	for _, d := range []*database{p.orders, p.charges} {
		output, err := p.showOutbox(d)
		fmt.Fprintf(&text, "%s %v\n", output, err)
	}
	return text.String() + p.judgeEffects()
}

func (p *pipeline) showOutbox(d *database) ([]byte, error) {
	return p.cluster.try([]string{"SEALMQ_DATABASE=" + d.formatURL("relay")}, readGuideCommand(p.t, "outbox status")...)
}

// awaitProgress waits until an order that is placed from now on has passed the whole pipeline.
func (p *pipeline) awaitProgress() {
	p.t.Helper()
	position := p.orders.queryNumber("SELECT last_value FROM orders_position_seq")
	var id string
	p.await("a new order", func() bool {
		id = p.orders.findOrderAfter(position)
		return id != ""
	})
	p.await("the invoice of order "+id, func() bool {
		return p.invoices.queryNumber("SELECT count(*) FROM invoices WHERE id = $1", id) > 0
	})
}

// judgeEffects returns what the ledger finds in both receiving databases, or "".
func (p *pipeline) judgeEffects() (text string) {
	charges, invoices := p.charges.readEffects("charges"), p.invoices.readEffects("invoices")
	p.ledger.recordOrders(p.orders.readOrders())
	for table, effects := range map[string][]effect{"charges": charges, "invoices": invoices} {
		if found := p.ledger.judgeEffects(effects); len(found) > 0 {
			text += fmt.Sprintf("in the table %s, of %d orders:%s\n", table, len(p.ledger.orders), found)
		}
	}
	return text
}

// audit stops the orders, waits until nothing is under way, and has the ledger judge all effects so far.
func (p *pipeline) audit() {
	p.t.Helper()
	p.producer.stop()
	p.ledger.recordOrders(p.orders.readOrders())
	p.awaitDrain("an invoice for each order", func() bool {
		return p.invoices.countRows("invoices") >= len(p.ledger.orders)
	})
	// A duplicate may still be under way. The stages are read in their order, so it cannot pass unseen.
	isEmpty := func(mailbox string) bool { return p.cluster.showMailbox(mailbox).countMessages() == 0 }
	p.awaitDrain("empty outboxes and mailboxes", func() bool {
		return p.orders.countRows("sealmq.outbox") == 0 && isEmpty(pricingMailbox) && isEmpty(billingMailbox) &&
			p.charges.countRows("sealmq.outbox") == 0 && isEmpty(invoiceMailbox)
	})
	if problems := p.judgeEffects(); problems != "" {
		p.t.Fatal(problems)
	}
	for _, d := range []*database{p.orders, p.charges} {
		_, err := p.showOutbox(d)
		check(p.t, err)
		p.checkDump(d)
	}
}

// checkDump fails if a dump of the outbox's schema shows a body. Each body names its order.
func (p *pipeline) checkDump(d *database) {
	p.t.Helper()
	if d.countRows("sealmq.outbox_sent") == 0 {
		p.t.Fatal("the outbox keeps no row")
	}
	dump := pgtest.Dump(p.t, d.ownerURL, "--schema=sealmq", "--exclude-table=sealmq.inbox")
	for _, o := range []order{p.ledger.orders[0], p.ledger.orders[len(p.ledger.orders)-1]} {
		for _, secret := range []string{strconv.Quote(o.id), `"customer"`} {
			if strings.Contains(dump, secret) || strings.Contains(dump, hex.EncodeToString([]byte(secret))) {
				p.t.Fatalf("a dump of the outbox has %s", secret)
			}
		}
	}
}
