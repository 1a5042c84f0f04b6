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

// askedWithRekeys is like asked, for the cluster with rekeyed services. It takes the handle of a leased message.
const askedWithRekeys = `node ls
service export
exit-code service apply $TREE/access.toml --check
--context $TREE/billing.creds trust ls
--context $TREE/billing.creds recv billing.letters --max 100 --wait 30s
exit-code --context $TREE/unwanted.creds send billing.idle unwanted
--context $TREE/billing.creds ack %s
exit-code --context $TREE/billing.creds recv billing.idle --exit-empty
--context $TREE/billing.creds peek billing.prolonged
--context $TREE/billing.creds recv billing.prolonged --max 100 --wait 30s
--context $TREE/billing.creds dead ls billing.skipped
--context $TREE/billing.creds recv billing.skipped --wait 30s
exit-code --context $TREE/prepared.creds id rekey --switch --yes
exit-code service update $TREE/prepared.creds
--context $TREE/prepared.creds recv prepared --wait 30s
--context $TREE/switched-before.creds recv switched --wait 30s
exit-code --context $TREE/switched.creds send billing.letters accepted
exit-code --context $TREE/lost.creds recv lost --exit-empty
exit-code --context $TREE/lost.creds mailbox reclaim --former-key $TREE/lost-before.creds --yes
--context $TREE/lost.creds recv lost --wait 30s
--context $TREE/stolen.creds recv stolen --wait 30s
--context $TREE/late.creds recv late --wait 30s
exit-code --context $TREE/stolen-before.creds mailbox ls
exit-code --context $TREE/late-before.creds mailbox ls
audit ls --act key_revoke
--context $TREE/shop.creds receipt recv shop.receipts --max 1 --wait 30s --out $TREE/proofs
sqs GetQueueAttributes {"QueueUrl":"$QUEUES/jobs","AttributeNames":["RedrivePolicy"]}
backup ls ` + withKit + `
backup ledger --key $TREE/ann.key ` + withKit + `
--context $TREE/verify.creds backup verify --all ` + withKit + `
backup drill --key $TREE/ann.key ` + withKit

const (
	withKit = "--kit $TREE/recovery.kit --passphrase-file $TREE/kit.pass --from $TREE/backups"

	// extraAccess has the keys of an access file that "service add" does not lead to.
	extraAccess = `default_quota = "1GiB"

[service.billing]
titles = ["archive.>"]
grants = [{ actions = "send,stat", on = "shop.jobs", rate = "100/s", bytes = "1MiB/s" }]
quota = "20GiB"

[service."device.*"]
owns = ["{self}"]
`
)

// TestNewReleaseWithRekeys makes the fifth cluster of a release for TestReleasedData. Its services have replaced their
// keys in every way, it has what feature level 6 stores, and its node is finally killed.
func TestNewReleaseWithRekeys(t *testing.T) {
	if *recorded == "" {
		t.Skip("not asked for with -release")
	}
	setClock(t, time.Now().Add(-4*time.Hour))
	c := startFromBundle(t, "--groups", "1")
	config := c.Nodes[0].ConfigFile() // The node reads its zone at the next restart.
	must(t, os.WriteFile(config, append([]byte("zone = \"east\"\n"), read(config)...), 0o600))
	c.addService("billing", "--owns billing.>")
	c.addService("shop", "--owns shop.> --sends >")
	c.storeProlongedMessages()
	c.storeSkippedMessage()
	harness.Eventually(t, "the cluster knows the node's zone", func() bool {
		return c.command("exit-code cluster set leader-zone=east")[0] == 0.0
	})
	c.storeRekeyedServices()
	c.storeReceiptOfRemovedService()
	c.storeDeployedQueue()

	c.addService("unwanted", "--sends billing.idle")
	c.commandAs("billing", "trust block unwanted", "mailbox create billing.idle")
	c.commandAs("shop", "send billing.idle leased")
	leased := c.commandAs("billing", "recv billing.idle --ack=false --lease 12h --wait 30s")

	c.storeVerifiedBackup()
	c.replaceStolenKeys("late")
	harness.Eventually(t, "the ledger has the revocations", func() bool {
		return c.command("backup status")[0].(map[string]any)["ledger_unshipped"] == 0.0
	})
	c.writeAccessFile()
	must(t, c.Kill("n1"))
	c.saveRelease("rekeys-", time.Now(), fmt.Sprintf(askedWithRekeys, field(leased, "handle")))
}

// storeProlongedMessages leaves two messages that outlast their first TTL, and one that keeps the TTL of its sender.
func (c *cluster) storeProlongedMessages() {
	c.commandAs("billing", "mailbox create billing.prolonged --set ttl=1h")
	c.commandAs("shop", "send billing.prolonged p1")
	c.commandAs("billing", "mailbox set billing.prolonged ttl=6h")
	c.commandAs("shop", "send billing.prolonged p2 --delay 5h", "send billing.prolonged own --ttl 5h")
	c.commandAs("billing", "mailbox set billing.prolonged ttl=14d --prolong")
}

// storeSkippedMessage leaves a dead letter that its ordering key has skipped, and the message after it. That takes the
// four hours by which the clock is behind.
func (c *cluster) storeSkippedMessage() {
	await := func(what string, dead, ready float64) {
		harness.Eventually(c.t, what, func() bool {
			shown := c.commandAs("billing", "mailbox show billing.skipped")
			return shown["dead"] == dead && shown["ready"] == ready
		})
	}
	c.commandAs("billing", "mailbox create billing.skipped --set ttl=10m --set dead-keep=3h")
	c.commandAs("shop", "send billing.skipped s1 --order-key k", "send billing.skipped s2 --order-key k")
	first := c.commandAs("billing", "recv billing.skipped --ack=false --wait 30s")
	c.commandAs("billing", "nack --final "+field(first, "handle"), "mailbox set billing.skipped ttl=14d")
	c.commandAs("shop", "send billing.skipped s3 --order-key k")
	c.restartAt(time.Now().Add(-2 * time.Hour))
	await("s2 has expired behind s1", 2, 0)
	c.restartAt(time.Now())
	await("the key has skipped s2", 1, 1)
}

// storeRekeyedServices leaves a service after each step of a rekey, one that has lost its file, and one whose file was
// stolen. Each has sent and been sent a message before, as has the service late.
func (c *cluster) storeRekeyedServices() {
	c.commandAs("billing", "mailbox create billing.letters")
	for _, name := range []string{"prepared", "switched", "lost", "stolen", "late"} {
		c.addService(name, "--sends billing.letters --owns "+name)
		c.commandAs(name, "mailbox create "+name, "send billing.letters "+name)
		c.commandAs("shop", "send "+name+" before")
	}
	c.commandAs("prepared", "id rekey --prepare")

	c.commandAs("switched", "id rekey --prepare")
	c.copyCredentials("switched")
	c.commandAs("switched", "id rekey --switch --yes")
	c.command("service update $TREE/switched.creds")

	c.copyCredentials("lost")
	must(c.t, os.Remove(filepath.Join(c.Dir, "lost.creds")))
	must(c.t, os.RemoveAll(filepath.Join(c.Dir, "lost.creds.state")))
	c.commands("id new lost --replace --yes", "id pack lost --out $TREE/lost.creds")
	must(c.t, os.RemoveAll(filepath.Join(c.Dir, "id", "lost")))
	c.commandAs("lost", "mailbox create --ensure lost")

	c.replaceStolenKeys("stolen")
}

// copyCredentials keeps the present file of a service as NAME-before.creds.
func (c *cluster) copyCredentials(name string) {
	c.writeFile(name+"-before.creds", read(filepath.Join(c.Dir, name+".creds")))
}

func (c *cluster) writeFile(name string, content []byte) {
	c.t.Helper()
	must(c.t, os.WriteFile(filepath.Join(c.Dir, name), content, 0o600))
}

func (c *cluster) replaceStolenKeys(name string) {
	c.copyCredentials(name)
	c.commands("block "+name, "service update $TREE/"+name+".creds --stolen", "unblock "+name)
}

func (c *cluster) storeReceiptOfRemovedService() {
	c.addService("removed", "--owns removed --sends shop.receipts")
	c.commandAs("removed", "mailbox create removed --set receipts=signed")
	c.commandAs("shop", "mailbox create shop.receipts", "send removed contract --receipt-to shop.receipts")
	c.commandAs("removed", "recv removed --wait 30s")
	c.command("service rm removed --yes")
}

// storeDeployedQueue leaves a redrive policy that a deployment token has set, with the ARN of another region.
func (c *cluster) storeDeployedQueue() {
	defer c.startSidecarWith("--deploy-token-file")()
	c.commands(`sqs CreateQueue {"QueueName":"failed"}`,
		`sqs CreateQueue {"QueueName":"jobs","Attributes":{"RedrivePolicy":`+
			`"{\"deadLetterTargetArn\":\"arn:aws:sqs:eu-west-1:123456789012:failed\",\"maxReceiveCount\":3}"}}`)
}

// storeVerifiedBackup leaves a backup that an unattended verifier has verified, and its kit.
func (c *cluster) storeVerifiedBackup() {
	c.initBackups()
	c.command("backup create")
	c.writeFile("kit.pass", []byte("a passphrase for tests only\n"))
	c.commands("backup kit --out $TREE/recovery.kit --passphrase-file $TREE/kit.pass",
		"id new verify --verifier --unattended", "id pack verify --out $TREE/verify.creds")
	c.commandAs("verify", "backup verify")
}

func (c *cluster) initBackups() (signer string) {
	c.commands("backup key new $TREE/ann.key", "backup key new $TREE/bob.key")
	status := c.command("backup init --every off --to $TREE/backups --recipient $TREE/ann.key.pub " +
		"--recipient $TREE/bob.key.pub")
	return field(status[0], "signer")
}

// writeAccessFile exports an access file that has every key.
func (c *cluster) writeAccessFile() {
	c.writeFile("access.toml", []byte(extraAccess))
	c.command("service apply $TREE/access.toml")
	c.writeFile("access.toml", c.readOutput("service export"))
}

// readOutput runs a command without asking for JSON, and returns its standard output.
func (c *cluster) readOutput(line string) []byte {
	c.t.Helper()
	command := exec.Command(c.Binary, append(strings.Fields(line), "--context", c.context)...)
	var stderr strings.Builder
	command.Stderr = &stderr
	out, err := command.Output()
	if err != nil {
		c.t.Fatalf("sealmq %s: %v %s", line, err, &stderr)
	}
	return out
}
