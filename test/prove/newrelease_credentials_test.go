package prove

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/test/harness"
)

// askedWithCredentials is like asked, for the cluster with credentials files. It takes a late receipt handle of SQS,
// the handle of a leased message, and a cursor. The FIFO queue comes first, because it forgets after five minutes.
const askedWithCredentials = sendStep3 + "\n" + receiveSteps + `
sqs DeleteMessage {"QueueUrl":"$QUEUES/late","ReceiptHandle":"%s"}
sqs GetQueueAttributes {"QueueUrl":"$QUEUES/late","AttributeNames":["All"]}
sqs ReceiveMessage {"QueueUrl":"$QUEUES/retries","WaitTimeSeconds":20}
sqs ReceiveMessage {"QueueUrl":"$QUEUES/retries","AttributeNames":["All"],"WaitTimeSeconds":20}
` + listMoveTasks + `
sqs ReceiveMessage {"QueueUrl":"$QUEUES/jobs","WaitTimeSeconds":20}
--context $TREE/billing.creds status --since 1h --mailbox billing.parked
--context $TREE/billing.creds recv billing.letters --max 100 --wait 30s
--context $TREE/billing.creds recv billing.gaps --wait 30s
--context $TREE/billing.creds recv billing.gaps --wait 30s
--context $TREE/billing.creds dead ls billing.held
--context $TREE/billing.creds mailbox show billing.idle
--context $TREE/billing.creds ack %s
--context $TREE/billing.creds replay billing.kept --strict --max 1 --from %s
--context $TREE/billing.creds mailbox show billing.parked
--context $TREE/billing.creds recv billing.parked --max 201 --wait 30s
--context $TREE/billing.creds recv billing.parked --follow --max 39
--context $TREE/billing.creds scheduled ls billing.parked
--context $TREE/shop.creds trust ls
--context $TREE/vault.creds recv vault --wait 30s
--context $TREE/rekeyed.creds recv rekeyed --wait 30s
--context $TREE/renewed.creds mailbox ls
--context $TREE/siem.creds grant ls
exit-code --context $TREE/removed.creds mailbox ls
exit-code --context $TREE/expired.creds mailbox ls
exit-code org upload --ca $TREE/old-ca
exit-code --context $TREE/shop.creds send news.early refused
exit-code --context $TREE/shop.creds send news.late refused
exit-code --context $TREE/shop.creds send news.billing stored
org ls --history
audit ls --act title_withdraw
block ls
service ls
exit-code node install $TREE/bundles/n1.bundle --dir $TREE/nodes/n1
backup drill --kit $TREE/recovery.kit --passphrase-file $TREE/pass --key $TREE/ann.key --from $TREE/backups`

const (
	sendStep3 = `sqs SendMessage {"QueueUrl":"$QUEUES/steps.fifo","MessageGroupId":"g","MessageBody":"step-3"}`

	receiveSteps = `sqs ReceiveMessage {"QueueUrl":"$QUEUES/steps.fifo","ReceiveRequestAttemptId":"first",` +
		`"MaxNumberOfMessages":2,"VisibilityTimeout":3600,"WaitTimeSeconds":20}`

	failedQueue   = "arn:aws:sqs:sealmq:000000000000:failed"
	listMoveTasks = `sqs ListMessageMoveTasks {"SourceArn":"` + failedQueue + `"}`

	// fixedPort is below the ports that systems hand out, and far from those of the manual.
	fixedPort = "17420"
	// afterExpiry is long enough for a node to notice that a TTL of one minute has ended.
	afterExpiry = 25 * time.Minute
)

// TestNewReleaseWithCredentials makes the fourth cluster of a release for TestReleasedData. Its node is installed from
// a bundle and is finally killed. Its services have credentials files, and it has what feature level 5 stores.
func TestNewReleaseWithCredentials(t *testing.T) {
	if *recorded == "" {
		t.Skip("not asked for with -release")
	}
	setClock(t, time.Now().Add(-aWeekLater))
	c := startFromBundle(t)
	c.addServices()
	c.storeLettersOfFormerSenders()
	c.restartAt(time.Now().Add(-afterExpiry))
	c.storeExpiringMessages()
	c.storeParkedBacklog()
	c.restartAt(time.Now())
	harness.Eventually(t, "a message has expired behind a dead letter", func() bool {
		return c.commandAs("billing", "mailbox show billing.held")["dead"] == 2.0
	})
	handle, cursor := c.storeRetainedMessages()
	c.withdrawTitlesAroundBackup()
	late := c.storeSQSDeliveries()
	must(t, c.Kill("n1"))
	c.saveRelease("credentials-", time.Now(), fmt.Sprintf(askedWithCredentials, late, handle, cursor))
}

// startFromBundle is like startSmallCluster, but installs the node as on a host of its own.
func startFromBundle(t *testing.T, flags ...string) *cluster {
	binary := buildWithClock(t, sourceOf(t, *recorded))
	dir := filepath.Join(t.TempDir(), "cluster")
	initialize(t, binary, dir, 1, append(flags, "--port", fixedPort)...)
	c := openCluster(t, binary, dir)
	c.awaitFreePorts()
	must(t, os.RemoveAll(c.Nodes[0].Dir))
	c.command("node install $TREE/bundles/n1.bundle --dir $TREE/nodes/n1")
	c.configureSmallNode()
	c.background("cluster", "start", "--timeout", readyWithin.String())
	c.start()
	return c
}

func (c *cluster) restartAt(now time.Time) {
	must(c.t, c.Stop(c.t.Context()))
	setClock(c.t, now)
	c.start()
	c.command("clock confirm --yes")
}

// commandAs runs commands with the credentials file of a service, and returns the last document that they print.
func (c *cluster) commandAs(service string, lines ...string) (last map[string]any) {
	c.t.Helper()
	for _, line := range lines {
		for _, d := range c.command("--context $TREE/" + service + ".creds " + line) {
			last = d.(map[string]any)
		}
	}
	return last
}

func (c *cluster) addService(name, flags string) {
	c.t.Helper()
	c.command(fmt.Sprintf("service add %s --out $TREE/%[1]s.creds %s", name, flags))
}

// addServices writes a plain credentials file, a Secret with a pin, and a file with a state directory. Two more files
// expire within a week, and then work only with the renewals that wait in the cluster.
func (c *cluster) addServices() {
	c.addService("billing", "--owns billing.> --owns news.billing")
	c.addService("shop", "--owns shop.> --sends > --secret shop-sealmq")
	c.commandAs("shop", "trust add billing "+field(c.commandAs("billing", "id show"), "key"))

	c.addService("vault", "--owns vault")
	must(c.t, os.MkdirAll(filepath.Join(c.Dir, "vault.creds.state", "keyring"), 0o700))
	c.commandAs("vault", "mailbox create vault --set keys=local")
	c.commandAs("shop", "send vault local")

	c.addService("renewed", "--owns renewed --lifetime 7d")
	c.commandAs("renewed", "mailbox create renewed")
	c.commands("id new siem --viewer --unattended --lifetime 7d", "id pack siem --out $TREE/siem.creds",
		"renew renewed $TREE/id/siem/client.crt --lifetime 365d")
	must(c.t, os.RemoveAll(filepath.Join(c.Dir, "id", "siem")))
}

// storeLettersOfFormerSenders leaves one message for each way in which a sender or its key can go away.
func (c *cluster) storeLettersOfFormerSenders() {
	c.commandAs("billing", "mailbox create billing.letters --set ttl=400d")
	senders := []string{"rekeyed --owns rekeyed", "replaced", "erased", "removed", "expired --lifetime 7d"}
	for _, sender := range senders {
		name, flags, _ := strings.Cut(sender, " ")
		c.addService(name, "--sends billing.letters "+flags)
		c.commandAs(name, "send billing.letters "+name)
	}
	c.commandAs("rekeyed", "mailbox create rekeyed")
	c.commandAs("shop", "send rekeyed before-the-rekey")
	c.commandAs("rekeyed", "id rekey --yes")
	c.commands("service update $TREE/rekeyed.creds", "id new replaced --replace --yes",
		"metadata erase erased --confirm erased", "service rm removed --yes")
	must(c.t, os.WriteFile(filepath.Join(c.Dir, passphraseFile), []byte("a passphrase for tests only\n"), 0o600))
	c.commandAs("rekeyed", "id passphrase --new $TREE/pass")
}

// storeExpiringMessages leaves a message whose expiry makes a gap, and one that expires behind a dead letter.
func (c *cluster) storeExpiringMessages() {
	c.commandAs("billing", "mailbox create billing.gaps", "mailbox create billing.held --set ttl=1m",
		"mailbox create billing.idle --set keys-last=1y --set lease-expiry=failure")
	c.commandAs("shop", "send billing.gaps g1 --order-key k --ttl 1m", "send billing.gaps g2 --order-key k",
		"send billing.gaps g3 --order-key k")
	c.commandAs("shop", "send billing.held h1 --order-key k", "send billing.held h2 --order-key k")
	first := c.commandAs("billing", "recv billing.held --ack=false --wait 30s")
	c.commandAs("billing", "nack --final "+field(first, "handle"))
}

// storeParkedBacklog leaves 340 messages outside the queue. The node's history counts them.
func (c *cluster) storeParkedBacklog() {
	c.commandAs("billing", "mailbox create billing.parked --set ttl=400d")
	file := filepath.Join(c.t.TempDir(), "bodies")
	for flag, count := range map[string]int{
		"priority=urgent": 100, "priority=low": 100, "order-key=k": 40, "delay=35d": 100,
	} {
		var bodies []byte
		for n := range count {
			bodies = fmt.Appendln(bodies, flag, n)
		}
		must(c.t, os.WriteFile(file, bodies, 0o600))
		c.commandAs("shop", `send billing.parked --delimiter \n -f `+file+" --"+flag)
	}
}

// storeRetainedMessages leaves two retained messages and a leased one. It returns the handle of the last, and the
// cursor of the first.
func (c *cluster) storeRetainedMessages() (handle, cursor string) {
	c.commandAs("billing", "mailbox create billing.kept --set keep=7d")
	c.commandAs("shop", "send billing.kept k1", "send billing.kept k2", "send billing.kept k3")
	leased := c.commandAs("billing", "recv billing.kept --max 2", "recv billing.kept --ack=false --lease 12h")
	return field(leased, "handle"), field(c.commandAs("billing", "replay billing.kept --max 1"), "cursor")
}

// withdrawTitlesAroundBackup leaves one withdrawal in a backup, and another one and an audit setting only in the
// ledger. A copy of the register still has both titles.
func (c *cluster) withdrawTitlesAroundBackup() {
	c.addService("partner", "--owns news.early --owns news.late")
	c.commandAs("partner", "mailbox create news.early news.late")
	c.commandAs("billing", "mailbox create news.billing")
	must(c.t, exec.Command("cp", "-a", filepath.Join(c.Dir, "ca"), filepath.Join(c.Dir, "old-ca")).Run())
	c.commands("backup key new $TREE/ann.key", "backup key new $TREE/bob.key",
		"backup init --every off --to $TREE/backups --recipient $TREE/ann.key.pub --recipient $TREE/bob.key.pub",
		"org withdraw partner news.early", "backup create",
		"backup kit --out $TREE/recovery.kit --passphrase-file $TREE/pass",
		"org withdraw partner news.late", "mailbox set news.billing audit=access")
}

// storeSQSDeliveries leaves a message that a move task has returned, one in a retry lane, a FIFO batch in flight, and
// a message whose visibility timeout has ended. It returns the receipt handle of the last.
func (c *cluster) storeSQSDeliveries() (late string) {
	defer c.startSidecar()()
	send := func(queue, body string) {
		c.callSQS("SendMessage", `{"QueueUrl":"$QUEUES/`+queue+`","MessageBody":"`+body+`"}`)
	}
	receive := func(queue string, waitSeconds int) []any {
		input := fmt.Sprintf(`{"QueueUrl":"$QUEUES/%s","VisibilityTimeout":1,"WaitTimeSeconds":%d}`, queue, waitSeconds)
		messages, _ := c.callSQS("ReceiveMessage", input).(map[string]any)["Messages"].([]any)
		return messages
	}
	c.commands(`sqs CreateQueue {"QueueName":"failed"}`, `sqs CreateQueue {"QueueName":"retries"}`,
		`sqs CreateQueue {"QueueName":"late"}`,
		`sqs CreateQueue {"QueueName":"jobs","Attributes":{"RedrivePolicy":`+
			`"{\"deadLetterTargetArn\":\"`+failedQueue+`\",\"maxReceiveCount\":1}"}}`,
		`sqs CreateQueue {"QueueName":"steps.fifo",`+
			`"Attributes":{"FifoQueue":"true","ContentBasedDeduplication":"true"}}`)

	send("retries", "retried")
	for range 3 {
		receive("retries", 20)
	}
	send("retries", "fresh")
	send("late", "late")
	late = field(receive("late", 20)[0], "ReceiptHandle")

	send("jobs", "moved")
	harness.Eventually(c.t, "the job has failed", func() bool {
		receive("jobs", 1)
		return c.commandAs("shop", "mailbox show shop.failed")["ready"] == 1.0
	})
	c.callSQS("StartMessageMoveTask", `{"SourceArn":"`+failedQueue+`"}`)
	harness.Eventually(c.t, "the job has returned", func() bool {
		return strings.Contains(fmt.Sprint(c.command(listMoveTasks)), "COMPLETED")
	})

	for _, body := range []string{"step-1", "step-2", "step-3"} {
		c.command(strings.Replace(sendStep3, "step-3", body, 1))
	}
	c.command(receiveSteps)
	return late
}
