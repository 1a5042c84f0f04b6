//go:build unix

package prove

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/test/harness"
)

// A cluster that the previous release has made is upgraded node by node, under load. The promises are the same as after
// power cuts. The release's own commands work with every mixture of nodes, and nodes log no warnings but those of
// restarts. Until an operator finishes the upgrade, a node can go back to the release. The features of the release's
// levels are used while versions are mixed, and replicas then compare their rows.
func TestRollingUpgrade(t *testing.T) {
	released, present := buildPrevious(t), build(t, "../..")
	dir := filepath.Join(t.TempDir(), "cluster")
	initialize(t, released, dir, 3)
	c, program, newer := openCluster(t, released, dir), openCluster(t, released, dir), openCluster(t, present, dir)
	for _, n := range c.Nodes {
		c.configure(n, patientJournal)
	}
	c.start()
	program.commands("id new prove", "grant add prove manage prove.>", "--as prove mailbox create prove.old")
	level := newer.level()
	c.checkFinalNack("prove.old")
	program.newVault()
	program.command("id pack prove --out $TREE/prove.creds")
	program.addService("shop", "--owns shop.> --secret shop-sealmq")
	tr := newTraffic(t, harness.Connect(t, client.FromContext(filepath.Join(dir, "prove.creds"))), "prove.a", "prove.b")
	restart := func(n *local.Node, binary string) {
		tr.await(200)
		c.Binary = binary
		c.shutDown([]string{n.Name})
		c.start()
		program.commands("--as prove send prove.old message", "--as prove recv prove.old --exit-empty")
	}
	for i, n := range c.Nodes {
		restart(n, present)
		// A new node asks the leader, which may be an old one, whether a deletion has to be audited.
		gone := "prove.gone." + n.Name
		program.commands("--as prove mailbox create "+gone, "--as prove mailbox rm "+gone+" --yes")
		if i == 0 {
			c.spillLeases("prove.spilled")
		}
		if i < len(c.Nodes)-1 {
			program.useAllLevels("prove." + n.Name)
		}
	}

	restart(c.Nodes[0], released)
	tr.await(200)
	newer.useAllLevels("prove.newer")
	// Until the product changes after a release, its source has the release's version.
	newer.checkFindings(map[string]bool{
		"versions_differ": program.version() != newer.version(), "upgrade_unfinished": false,
	})
	restart(c.Nodes[0], present)
	tr.await(200)
	newer.checkFindings(map[string]bool{"versions_differ": false, "upgrade_unfinished": level < machine.Level})
	if c.checkFinalNack("prove.old"); c.level() != level {
		t.Errorf("the cluster has left level %d by itself", level)
	}

	newer.commands("upgrade finish --yes", "--as prove mailbox set prove.old ttl=1h",
		"--as prove mailbox create prove.new --set max-messages=1", "--as prove send prove.new message")
	tr.await(200)
	if c.checkFinalNack("prove.old"); c.level() != machine.Level {
		t.Errorf("after the upgrade the cluster has level %d", c.level())
	}
	c.compareReplicas()
	for _, prefix := range []string{"prove.n1", "prove.n2", "prove.newer"} {
		for _, build := range []*cluster{program, newer} {
			if !build.sendStep(prefix) {
				t.Errorf("%s does not recognise the step of %s", build.Binary, prefix)
			}
		}
		program.drainAllLevels(prefix)
	}
	c.checkSpilledLeases("prove.spilled")
	c.checkReleasedReceiverKeepsOrder(program, "prove.ordered")
	c.checkBodies()
	shown("nodes upgraded under load", len(c.Nodes))
	sent, lost := tr.audit()
	for _, line := range append(c.logs(), c.warnings()...) {
		t.Error(line)
	}
	t.Logf("%d sends acknowledged, %d lost, %d of unknown outcome", sent, lost, tr.unknown)
}

// checkFindings checks for each of some findings whether the doctor has it.
func (c *cluster) checkFindings(wanted map[string]bool) {
	c.t.Helper()
	found := fmt.Sprint(c.command("doctor --skip no_leader,link_down"))
	for finding, want := range wanted {
		if strings.Contains(found, finding) != want {
			c.t.Errorf("doctor should find %s: %t, but says: %s", finding, want, found)
		}
	}
}

// useAllLevels uses the features of every released level, and has the replicas compare the rows that this leaves.
func (c *cluster) useAllLevels(prefix string) {
	c.t.Helper()
	c.useLevel8(prefix)
	c.useLevel7(prefix)
	c.useLevel6(prefix)
	c.useLevel5(prefix)
	c.useLevel4(prefix)
	c.useLevel3(prefix)
	c.compareReplicas()
}

// drainAllLevels receives the messages that useAllLevels has left.
func (c *cluster) drainAllLevels(prefix string) {
	c.t.Helper()
	c.drainLevel3(prefix)
	c.drainLevel4(prefix)
	c.drainLevel5(prefix)
	c.drainLevel6(prefix)
	c.drainLevel7(prefix)
	c.drainLevel8(prefix)
}

// useLevel3 uses the features of level 3 on new mailboxes whose names begin with a prefix. It leaves messages in every
// state, so that the rows show what each command has done.
func (c *cluster) useLevel3(prefix string) {
	c.t.Helper()
	service := strings.ReplaceAll(prefix, ".", "-")
	do := func(lines ...string) {
		c.t.Helper()
		for _, line := range lines {
			c.command("--as prove " + strings.ReplaceAll(line, "@", prefix+"."))
		}
	}
	lease := func(box string) string { return c.lease("prove", prefix+"."+box) }
	must(c.t, os.WriteFile(filepath.Join(c.Dir, "large"), make([]byte, 1<<20+1), 0o600))
	do("mailbox create @forms @shared @moved @erased --set opens=all --set ttl=90d",
		"mailbox create @dead --set failures=1 --set dead-keep=3d",
		"mailbox create @small --set max-messages=1 --set overflow=drop-oldest",
		"send @forms -f $TREE/large", "send @forms --compress -f $TREE/large", "send @forms,@shared,@small to-all",
		"send @small drops-the-oldest", "send @shared cancelled --delay 1h", "send @shared later --delay 20d",
		"scheduled cancel @shared 2", "send @dead requeued", "send @dead discarded", "send @dead stays --ttl 5d",
		"send @moved dead", "send @moved imported --dedup-key one")
	do("nack --reject "+lease("dead"), "nack --final "+lease("dead"), "nack --final "+lease("dead"),
		"dead requeue @dead 1", "dead discard @dead 2 --yes", "nack "+lease("small"), "nack --final "+lease("moved"),
		"export @moved --to $TREE/@zst", "mailbox rm @moved --yes", "import $TREE/@zst")
	c.commands("id new "+service, "grant add "+service+" send "+prefix+".> --rate 10/s", "renew "+service,
		"--as "+service+" id rekey --yes", "block "+service,
		"mailbox erase "+prefix+".erased --confirm "+prefix+".erased")
}

// drainLevel3 receives the messages that useLevel3 has left ready.
func (c *cluster) drainLevel3(prefix string) {
	c.t.Helper()
	c.drainMailboxes(prefix, map[string]int{"forms": 3, "shared": 1, "small": 1, "dead": 1, "moved": 1})
}

// drainMailboxes checks how many messages can be received from each of some mailboxes.
func (c *cluster) drainMailboxes(prefix string, counts map[string]int) {
	c.t.Helper()
	for box, want := range counts {
		got := c.command(fmt.Sprintf("--as prove recv %s.%s --max 10 --out %s", prefix, box, c.t.TempDir()))
		if len(got) != want {
			c.t.Errorf("%s.%s has %d messages, want %d", prefix, box, len(got), want)
		}
	}
}

// useLevel4 is like useLevel3. It includes the cases that level 5 handles differently: a held key that loses its first
// message, a log with a gap, receipts with a long TTL, and an erased sender.
func (c *cluster) useLevel4(prefix string) {
	c.t.Helper()
	sender := strings.ReplaceAll(prefix, ".", "-") + "-sender"
	do := func(lines ...string) {
		c.t.Helper()
		for _, line := range lines {
			c.command("--as prove " + strings.ReplaceAll(line, "@", prefix+"."))
		}
	}
	do("mailbox create @keyed --set max-messages=2 --set overflow=drop-oldest --set keep=1d",
		"mailbox create @log --set keep=7d --set receipts=signed --set audit=access",
		"mailbox create @receipts --set opens=receipts --set ttl=90d --set keys-last=ttl", "mailbox label @log team=a",
		"send @keyed create --order-key k --receipt-to @receipts", "send @keyed pay --order-key k",
		"send @log signed --receipt-to @receipts", "recv @log", "send @log purged --priority high",
		"mailbox purge @log --yes")
	do("nack --final "+c.lease("prove", prefix+".keyed"), "send @keyed drops-the-dead-letter")
	c.commands("id new "+sender, "grant add "+sender+" send "+prefix+".log", "quota set "+sender+" 1GiB",
		"--as "+sender+" send "+prefix+".log letter", "metadata erase "+sender+" --confirm "+sender)
}

// drainLevel4 receives the messages that useLevel4 has left ready.
func (c *cluster) drainLevel4(prefix string) {
	c.t.Helper()
	c.drainMailboxes(prefix, map[string]int{"keyed": 2, "log": 1})
	c.command(fmt.Sprintf("--as prove receipt recv %s.receipts --exit-empty --out %s", prefix, c.t.TempDir()))
}

// useLevel5 is like useLevel3, with a new service that has a credentials file. It leaves a gap, a renewal, a withdrawn
// title, and a FIFO queue with a deduplication ID and a message that was delivered by the rules of SQS.
func (c *cluster) useLevel5(prefix string) {
	c.t.Helper()
	owner := ownerAtLevel5(prefix)
	c.addService(owner, "--owns "+owner+" --owns "+owner+".withdrawn")
	c.commandAs(owner, "mailbox create "+owner+" --set keys-last=1y --set lease-expiry=failure --set max-messages=1 "+
		"--set overflow=drop-oldest")
	c.commands("grant add shop send "+owner, "org withdraw "+owner+" "+owner+".withdrawn", "renew "+owner)
	c.commandAs("shop", "send "+owner+" dropped --order-key k", "send "+owner+" marked --order-key k")

	defer c.startSidecar()()
	queue := `{"QueueUrl":"$QUEUES/` + owner + `.fifo",`
	send := `sqs SendMessage ` + queue + `"MessageBody":"once","MessageGroupId":"g","MessageDeduplicationId":"1"}`
	c.commands(`sqs CreateQueue {"QueueName":"`+owner+`.fifo","Attributes":{"FifoQueue":"true"}}`, send, send,
		`sqs ReceiveMessage `+queue+`"ReceiveRequestAttemptId":"a","VisibilityTimeout":1,"WaitTimeSeconds":20}`)
}

func ownerAtLevel5(prefix string) string { return strings.ReplaceAll(prefix, ".", "-") + "-owner" }

// drainLevel5 receives the messages that useLevel5 has left.
func (c *cluster) drainLevel5(prefix string) {
	c.t.Helper()
	owner := ownerAtLevel5(prefix)
	if got := c.commandAs(owner, "recv --wait 30s "+owner); got["after_gap"] != true {
		c.t.Errorf("%s has no message after a gap: %v", owner, got)
	}
	got := c.callSQS("ReceiveMessage",
		`{"QueueUrl":"$QUEUES/`+owner+`.fifo","MaxNumberOfMessages":10,"WaitTimeSeconds":20}`)
	if !includes(got, document(c.t, `{"Messages":[{"Body":"once"}]}`)) {
		c.t.Errorf("%s.fifo does not have its message once: %v", owner, got)
	}
}

// useLevel6 is like useLevel5. It leaves prolonged messages, a revoked key, a kept keyring and a reply that was
// reserved for its caller.
func (c *cluster) useLevel6(prefix string) {
	c.t.Helper()
	stolen, lost := servicesAtLevel6(prefix)
	for _, name := range []string{stolen, lost} {
		c.addService(name, "--owns "+name)
		c.commandAs(name, "mailbox create "+name+" --set ttl=1h", "send "+name+" waiting",
			"mailbox set "+name+" ttl=14d --prolong")
	}
	c.replaceStolenKeys(stolen)
	c.commands("id new "+lost+" --replace --yes", "--as "+lost+" mailbox create --ensure "+lost)

	questions, answers := prefix+".questions", prefix+".answers"
	c.command("--as prove mailbox create " + questions + " " + answers)
	c.background("--as", "prove", "work", questions, "--reply", "--", "cat")
	c.command("--as prove send " + questions + " echo --reply --reply-to " + answers)
}

func servicesAtLevel6(prefix string) (stolen, lost string) {
	name := strings.ReplaceAll(prefix, ".", "-")
	return name + "-stolen", name + "-lost"
}

// drainLevel6 receives the messages that useLevel6 has left, and checks that the stolen file stays shut out.
func (c *cluster) drainLevel6(prefix string) {
	c.t.Helper()
	stolen, lost := servicesAtLevel6(prefix)
	if exit := c.command("exit-code --context $TREE/" + stolen + "-before.creds mailbox ls")[0]; exit != 4.0 {
		c.t.Errorf("with the revoked key of %s, a command exits with %v", stolen, exit)
	}
	c.commandAs(stolen, "recv --exit-empty --wait 30s "+stolen)
	c.commands("--as "+lost+" mailbox reclaim --yes --former-key $TREE/"+lost+".creds",
		"--as "+lost+" recv --exit-empty --wait 30s "+lost)
}

// useLevel7 is like useLevel3. It leaves a mailbox at its max-leased, one that has used up its delivery-rate, a
// postponed message whose delay was ended, and a step.
func (c *cluster) useLevel7(prefix string) {
	c.t.Helper()
	do := func(lines ...string) {
		c.t.Helper()
		for _, line := range lines {
			c.command("--as prove " + strings.ReplaceAll(line, "@", prefix+"."))
		}
	}
	do("mailbox create @leases --set max-leased=1", "mailbox create @rate --set delivery-rate=1/h",
		"mailbox create @turns --set retry-order=turns", "mailbox create @input @steps --set dedup-window=1d",
		"send @leases,@rate,@turns,@input first", "send @leases,@rate,@turns second", "recv @rate --wait 30s")
	c.lease("prove", prefix+".leases --lease 12h")
	do("nack --delay 12h "+c.lease("prove", prefix+".turns"), "mailbox retry @turns --all")
	c.sendStep(prefix)
}

// sendStep receives the input of useLevel7, sends its step, and returns the input to its mailbox.
func (c *cluster) sendStep(prefix string) (isDuplicate bool) {
	c.t.Helper()
	input := c.command("--as prove recv --ack=false --lease 1h --wait 30s " + prefix + ".input")[0]
	sent := c.command(fmt.Sprintf(withOrigin+"--as prove send %s.steps bill --step bill", field(input, "step_origin"),
		prefix))[0]
	c.command("--as prove nack " + field(input, "handle"))
	return sent.(map[string]any)["duplicate"] == true
}

// drainLevel7 receives the messages that useLevel7 has left ready, and checks that the limits hold back the others.
func (c *cluster) drainLevel7(prefix string) {
	c.t.Helper()
	for _, box := range []string{prefix + ".leases", prefix + ".rate"} {
		if peeked := c.command("--as prove peek " + box); len(peeked) == 0 {
			c.t.Errorf("%s is empty", box)
		}
		if exit := c.command("exit-code --as prove recv --exit-empty " + box)[0]; exit == 0.0 {
			c.t.Errorf("%s has delivered a message beyond its limit", box)
		}
	}
	c.drainMailboxes(prefix, map[string]int{"turns": 2, "steps": 1})
}

// useLevel8 is like useLevel3. It leaves a retry before a newer message, in a mailbox with the default order and in one
// that has chosen the oldest first. Each has also had a message deleted, and the second one was exported and imported.
func (c *cluster) useLevel8(prefix string) {
	c.t.Helper()
	byDefault, oldest := prefix+".default", prefix+".oldest"
	c.commands("--as prove mailbox create "+byDefault, "--as prove mailbox create "+oldest+" --set retry-order=oldest",
		"--as prove export "+oldest+" --to $TREE/"+oldest, "--as prove mailbox rm "+oldest+" --yes",
		"--as prove import $TREE/"+oldest)
	c.storeRetry("prove", byDefault)
	c.storeRetry("prove", oldest)
}

// storeRetry leaves a postponed message that is ready again, and then a newer one. A third one is deleted.
func (c *cluster) storeRetry(owner, box string) {
	c.t.Helper()
	as := "--as " + owner + " "
	c.commands(as+"send "+box+" postponed", as+"send "+box+" deleted -H patient=1", as+"send "+box+" newer")
	c.commands(as+"nack --delay 12h "+c.lease(owner, box), as+"mailbox retry "+box+" --all",
		as+"delete "+box+" --header patient=1 --yes")
}

// drainLevel8 receives the messages that useLevel8 has left, and checks their order.
func (c *cluster) drainLevel8(prefix string) {
	c.t.Helper()
	for box, want := range map[string]string{
		"default": `[{"seq":"3"},{"seq":"1"}]`, "oldest": `[{"seq":"1"},{"seq":"3"}]`,
	} {
		got := c.command("--as prove recv --max 10 " + prefix + "." + box)
		if !includes(got, document(c.t, want)) {
			c.t.Errorf("%s.%s delivers %v, want %s", prefix, box, got, want)
		}
	}
}

// manyLeases is more than a mailbox keeps in memory.
const manyLeases = machine.MaxResident + 100

// spillLeases leases manyLeases messages of a new mailbox.
func (c *cluster) spillLeases(box string) {
	c.t.Helper()
	c.writeFile("lines", []byte(strings.Repeat("x\n", manyLeases)))
	c.commands("--as prove mailbox create "+box, "--as prove send "+box+` --delimiter \n -f $TREE/lines`)
	receiver := c.connect("prove")
	for leased := 0; leased < manyLeases; {
		messages, err := receiver.Receive(c.t.Context(), box, client.Max(1000), client.Lease(time.Hour),
			client.Wait(readyWithin))
		if must(c.t, err); len(messages) == 0 {
			c.t.Fatalf("only %d messages can be leased", leased)
		}
		leased += len(messages)
	}
}

func (c *cluster) checkSpilledLeases(box string) {
	c.t.Helper()
	mailbox := c.command("--as prove mailbox show " + box)[0].(map[string]any)
	if mailbox["leased"] != float64(manyLeases) {
		c.t.Errorf("%s does not have %d leased messages: %v", box, manyLeases, mailbox)
	}
}

// compareReplicas makes a backup, for which all replicas of every group compute a digest of their rows. It waits until
// each node has compared its digests with those of all others.
func (c *cluster) compareReplicas() {
	c.t.Helper()
	groups := len(c.command("status")[0].(map[string]any)["groups"].([]any))
	var before []int
	for _, n := range c.Nodes {
		before = append(before, c.comparisons(n)["same"])
	}
	c.command("backup create")
	until := time.Now().Add(patience)
	for i, n := range c.Nodes {
		for ; ; time.Sleep(100 * time.Millisecond) {
			found := c.comparisons(n)
			if found["differs"]+found["other_differs"] > 0 || time.Now().After(until) {
				c.t.Fatalf("the replicas do not agree: %s counts %v\n%s", n.Name, found, c.warnings())
			}
			if found["same"] >= before[i]+groups {
				break
			}
		}
	}
	shown("groups compared across versions", groups)
}

var comparisonsMetric = regexp.MustCompile(`(?m)^sealmq_checksums_total\{.*result="(\w+)".*} (\d+)$`)

// comparisons returns how often a node has compared a digest since its start, by result.
func (c *cluster) comparisons(n *local.Node) map[string]int {
	c.t.Helper()
	response, err := c.askOperator(n, "/metrics")
	must(c.t, err)
	defer response.Body.Close()
	page, err := io.ReadAll(response.Body)
	must(c.t, err)
	counts := map[string]int{}
	for _, match := range comparisonsMetric.FindAllStringSubmatch(string(page), -1) {
		counts[match[1]], _ = strconv.Atoi(match[2])
	}
	return counts
}

// ofRestarts has the beginnings of warnings that come with a restart: a node is away, lacks entries, or is elected.
var ofRestarts = []string{
	"peer not connected", "failed to contact", "failed to heartbeat to", "failed to appendEntries to",
	"failed to pipeline appendEntries", "failed to start pipeline replication to", "peer has newer term",
	"heartbeat timeout reached", "Election timeout reached", "failed to make requestVote RPC",
	"rejecting vote request", "rejecting pre-vote request", "new leader elected", "clearing log suffix",
	"failed to get previous log", "previous log term mis-match", "appendEntries rejected, sending older logs",
	"skipping application of old log", "journal exceeds its size limit because it retains entries for a lagging node",
}

// warnings returns what the nodes have logged above INFO, except for what comes with a restart.
func (c *cluster) warnings() (lines []string) {
	for _, n := range c.Nodes {
		for line := range strings.Lines(string(read(n.LogFile()))) {
			var said struct{ Level, Msg, Error, Err string }
			err := json.Unmarshal([]byte(line), &said)
			begins := func(text string) bool { return strings.HasPrefix(said.Msg, text) }
			// A node that stops closes the connections whose handshake is not finished. So does a peer whose dial times
			// out while a node is starting.
			closed := strings.HasSuffix(said.Error, net.ErrClosed.Error()) || strings.HasSuffix(said.Error, ": EOF")
			stops := said.Msg == "peer connection refused" && closed
			// A restarted node takes its groups back, and a backup that was just capturing them tries again.
			moves := said.Msg == "backup attempt failed on this node" && strings.Contains(said.Err, "no longer leads")
			if err == nil && (said.Level == "INFO" || stops || moves || slices.ContainsFunc(ofRestarts, begins)) {
				continue
			}
			lines = append(lines, n.Name+": "+strings.TrimSpace(line))
		}
	}
	return lines
}
