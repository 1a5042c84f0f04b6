package pipeline

import (
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/test/testkit/pgtest"
)

const (
	pricingMailbox = "pricing.orders"
	billingMailbox = "billing.orders"
	invoiceMailbox = "invoices.shop"
)

var (
	// The owner of each mailbox is the service at the same index.
	mailboxes = []string{pricingMailbox, billingMailbox, invoiceMailbox}
	services  = []struct{ name, owns, sends string }{
		{"pricing", pricingMailbox, billingMailbox},
		{"billing", billingMailbox, "invoices.>"},
		{"shop", invoiceMailbox, pricingMailbox},
	}
)

// A pipeline is the three services with their cluster and databases.
type pipeline struct {
	t       *testing.T
	random  *rand.Rand
	cluster *cluster
	ledger  ledger

	// The orders have a server of their own, so that they alone can be restored.
	orderServer, effectServer *pgtest.Server
	orders, charges, invoices *database

	producer *process
	workers  []*worker
	// Each outbox has two relays, of which the second connects through PgBouncer.
	shopRelays, billingRelays []*process
}

// createPipeline starts the cluster and the databases, and none of the services' programs.
func createPipeline(t *testing.T, seed uint64) *pipeline {
	p := &pipeline{t: t, random: rand.New(rand.NewPCG(seed, 0)), cluster: startCluster(t)}
	p.createDatabases()
	for _, s := range services {
		credentials := p.cluster.credentialsOf(s.name)
		p.cluster.run("service", "add", s.name, "--owns", s.owns, "--sends", s.sends, "--out", credentials)
		p.cluster.run("--context", credentials, "mailbox", "create", s.owns)
		p.cluster.setMailbox(s.owns, "lease=2s", "backoff=100ms", "backoff-max=500ms", "failures=10000")
	}
	return p
}

func startPipeline(t *testing.T, seed uint64) *pipeline {
	p := createPipeline(t, seed)
	p.shopRelays = p.createRelays("shop", p.orderServer, p.orders)
	p.billingRelays = p.createRelays("billing", p.effectServer, p.charges)
	p.createWorkers()
	p.producer = newProcess(t, "the shop's orders", []string{*goServiceFlag, "orders"},
		[]string{"DATABASE_URL=" + p.orders.formatURL("app")})
	for _, process := range p.listProcesses() {
		process.start()
	}
	return p
}

// addBillingMailbox creates a mailbox of billing that the shop sends to. One failure makes a dead letter there.
func (p *pipeline) addBillingMailbox(mailbox string) {
	p.cluster.run("service", "add", "billing", "--owns", mailbox, "--out", p.cluster.credentialsOf("billing"))
	p.cluster.run("service", "add", "shop", "--sends", mailbox, "--out", p.cluster.credentialsOf("shop"))
	p.cluster.run("--context", p.cluster.credentialsOf("billing"), "mailbox", "create", mailbox)
	p.cluster.setMailbox(mailbox, "lease=5s", "failures=1")
}

func (p *pipeline) startShopRelay() {
	p.shopRelays = p.createRelays("shop", p.orderServer, p.orders)[:1]
	p.shopRelays[0].start()
}

func (p *pipeline) createDatabases() {
	const effectColumns = "id text, cents integer"
	var password string
	p.orderServer, password = startPostgres(p.t)
	p.orders = createDatabase(p.t, p.orderServer, password, "orders", "id text, customer text, quantity integer")
	p.effectServer, password = startPostgres(p.t)
	p.charges = createDatabase(p.t, p.effectServer, password, "charges", effectColumns)
	p.invoices = createDatabase(p.t, p.effectServer, password, "invoices", effectColumns)
	for _, d := range p.listDatabases() {
		_, err := p.cluster.try([]string{"SEALMQ_DATABASE=" + d.ownerURL}, readGuideCommand(p.t, "outbox init")...)
		check(p.t, err)
	}
}

// readGuideCommand returns the arguments of the guide's command that contains a text.
func readGuideCommand(t *testing.T, text string) []string {
	guide, err := os.ReadFile("../../docs/guides/outbox.md")
	check(t, err)
	for line := range strings.Lines(string(guide)) {
		arguments, found := strings.CutPrefix(strings.TrimSpace(line), "sealmq ")
		if found && strings.Contains(line, text) {
			return strings.Fields(arguments)
		}
	}
	t.Fatalf("the guide has no command with %q", text)
	return nil
}

func (p *pipeline) createRelays(service string, server *pgtest.Server, d *database) []*process {
	commandLine := append([]string{*sealmqFlag}, readGuideCommand(p.t, "outbox relay")...)
	commandLine = append(commandLine, "--lease", "1s")
	commandLine[slices.Index(commandLine, "shop.creds")] = p.cluster.credentialsOf(service)
	direct := d.formatURL("relay")
	pooled := server.StartPooler(p.t, direct)
	return []*process{
		newProcess(p.t, "the direct relay of "+service, commandLine, []string{"SEALMQ_DATABASE=" + direct}),
		newProcess(p.t, "the pooled relay of "+service, commandLine, []string{"SEALMQ_DATABASE=" + pooled}),
	}
}

var languages = []string{"Go", "Node.js", "Python"}

func (p *pipeline) createWorkers() {
	for _, language := range languages {
		p.addWorker("pricing", pricingMailbox, language)
		p.addWorker("billing", billingMailbox, language, "DATABASE_URL="+p.charges.formatURL("app"))
	}
	p.addWorker("shop", invoiceMailbox, "Go", "DATABASE_URL="+p.invoices.formatURL("app"))
}

// addWorker creates a worker. Unless the environment has other times, they are those of docs/guides/workers.md.
func (p *pipeline) addWorker(service, mailbox, language string, environment ...string) *worker {
	programs := map[string][]string{
		"Go":      {*goServiceFlag},
		"Node.js": {findNode(p.t), findSource(p.t, "node/main.ts")},
		"Python":  {*pythonFlag, "-B", findSource(p.t, "python/main.py")},
	}
	defaults := []string{
		"SEALMQ_CONTEXT=" + p.cluster.credentialsOf(service), "SEALMQ_PROGRAM=" + *sealmqFlag,
		"PYTHONPATH=" + findSource(p.t, "../../client/python"), "LIMIT_SECONDS=300", "GRACE_SECONDS=20",
	}
	name := "the worker of " + mailbox + " in " + language
	w := &worker{mailbox: mailbox}
	w.process = newProcess(p.t, name, append(programs[language], mailbox), append(defaults, environment...))
	p.workers = append(p.workers, w)
	return w
}

func (p *pipeline) listDatabases() []*database { return []*database{p.orders, p.charges, p.invoices} }

func (p *pipeline) listProcesses() []*process {
	all := slices.Concat(p.shopRelays, p.billingRelays)
	for _, w := range p.workers {
		all = append(all, w.process)
	}
	if p.producer != nil {
		all = append(all, p.producer)
	}
	return all
}

func (p *pipeline) listWorkers(mailbox string) []*worker {
	return slices.DeleteFunc(slices.Clone(p.workers), func(w *worker) bool { return w.mailbox != mailbox })
}

// countHandlings returns how often the handlers of a mailbox have succeeded for an order, or for all if id is "".
func (p *pipeline) countHandlings(mailbox, id string) (count int) {
	for _, w := range p.listWorkers(mailbox) {
		count += len(w.listEvents("handled", id))
	}
	return count
}
