package prove

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

// askedWithNames is like asked, for the cluster with enforced names. It takes the handle of a leased message, the name
// of a proof, and the fingerprint of its signer.
const askedWithNames = `grant ls
address ls
account ls
quota ls
org ls
org status
mailbox ls
--as billing mailbox label billing.ordered
--as billing peek billing.ordered
--as billing dead ls billing.ordered
--as billing recv billing.ordered --wait 30s
--as billing ack %s
--as billing recv billing.ordered --wait 30s
--as billing dead requeue billing.ordered --all
--as billing recv billing.ordered --wait 30s
--as billing recv billing.ordered --wait 30s
--as billing recv billing.priority --max 100 --wait 30s
--as billing mailbox show billing.kept
--as billing replay billing.kept
--as billing recv billing.kept --wait 30s
receipt verify $TREE/proofs/%s --fingerprint %s
--as lab receipt recv lab.receipts --max 2 --wait 30s --out $TREE/more-proofs
--as billing recv billing.proofs --wait 30s
--as billing recv news.billing --wait 30s
--as lab recv news.lab --wait 30s
--as patients.ann mailbox show patients.ann.inbox
--as patients.ann recv patients.ann.inbox --wait 30s
sqs ListQueueTags {"QueueUrl":"$QUEUES/Jobs"}
sqs GetQueueAttributes {"QueueUrl":"$QUEUES/Jobs","AttributeNames":["All"]}
sqs ReceiveMessage {"QueueUrl":"$QUEUES/Jobs","MessageAttributeNames":["All"],"WaitTimeSeconds":20}
sqs ReceiveMessage {"QueueUrl":"$QUEUES/steps.fifo","AttributeNames":["MessageGroupId"],"WaitTimeSeconds":20}
audit ls --access --act send --mailbox billing.kept
audit verify $TREE/audit.jsonl
backup drill --kit $TREE/recovery.kit --passphrase-file $TREE/kit.pass --key $TREE/ann.key --from $TREE/backups
--as billing unpack $TREE/export.zst`

// TestNewReleaseWithNames makes the second cluster of a release for TestReleasedData. It has enforced names, two mail
// groups, and what feature level 4 stores.
func TestNewReleaseWithNames(t *testing.T) {
	if *recorded == "" {
		t.Skip("not asked for with -release")
	}
	setClock(t, time.Now())
	c := startSmallCluster(t, "--groups", "2")
	fingerprint := field(c.command("id new billing")[0], "fingerprint")
	c.commands("id new shop", "id new lab", "id new patients.ann",
		"grant add billing manage billing.>", "grant add lab manage lab.>", "grant add shop manage shop.>",
		"grant add billing manage news.billing", "grant add lab manage news.lab", "grant add shop send >",
		"grant add lab send billing.>", "grant add patients.* manage {self}",
		"quota set billing 50MiB", "address add lab 127.0.0.0/8",
		"issuer new web --people --out $TREE/web --url https://mq.example.com", "account add ann --role operator",
		"--as billing mailbox create billing.ordered billing.priority news.billing",
		"--as billing mailbox create billing.kept --set ttl=400d --set keep=400d --set audit=access",
		"--as billing mailbox label billing.ordered team=billing", "--as lab mailbox create news.lab",
		"--as patients.ann mailbox create patients.ann.inbox --set ttl=400d --set keys-last=ttl",
		"--as shop send patients.ann.inbox letter", "--as shop publish news.> news", "org withdraw lab news.lab",
		"--as lab send billing.kept retained", "--as shop send billing.kept ready", "--as billing recv billing.kept")
	for _, priority := range []string{"low", "normal", "high"} {
		c.command("--as shop send billing.priority " + priority + " --priority " + priority)
	}
	for _, body := range []string{"a1", "a2", "b1", "b2", "c1"} {
		c.command("--as shop send billing.ordered " + body + " --order-key " + body[:1])
	}
	c.command("--as billing nack --final " + c.lease("billing", "billing.ordered"))
	leased := c.lease("billing", "billing.ordered --lease 12h")
	proof := c.storeReceipts()
	c.storeSQSQueues()

	must(t, os.WriteFile(filepath.Join(c.Dir, "kit.pass"), []byte("a passphrase for tests only\n"), 0o600))
	c.commands("--as lab id rekey --yes", "--as billing export billing.ordered billing.kept --to $TREE/export.zst",
		"backup key new $TREE/ann.key", "backup key new $TREE/bob.key",
		"backup init --every off --to $TREE/backups --recipient $TREE/ann.key.pub --recipient $TREE/bob.key.pub",
		"backup create",
		"backup kit --out $TREE/recovery.kit --passphrase-file $TREE/kit.pass")
	log, err := exec.Command(c.Binary, "--context", c.context, "audit", "export", "--access").Output()
	must(t, err)
	must(t, os.WriteFile(filepath.Join(c.Dir, "audit.jsonl"), log, 0o600))
	c.saveRelease("names-", time.Now(), fmt.Sprintf(askedWithNames, leased, proof, fingerprint))
}

// storeReceipts leaves a saved proof, a waiting receipt of each kind, and an unread message that asks for one. It
// returns the name of the proof's file.
func (c *cluster) storeReceipts() (proof string) {
	c.commands("--as billing mailbox create billing.proofs --set receipts=signed",
		"--as lab mailbox create lab.receipts --set opens=receipts")
	for _, body := range []string{"saved", "signed", "unsigned", "unread"} {
		c.command("--as lab send billing.proofs --receipt-to lab.receipts " + body)
	}
	c.commands("--as billing recv billing.proofs",
		"--as lab receipt recv lab.receipts --wait 30s --max 1 --out $TREE/proofs", "--as billing recv billing.proofs")
	c.command("--as billing ack " + c.lease("billing", "billing.proofs"))
	proofs, err := os.ReadDir(filepath.Join(c.Dir, "proofs"))
	must(c.t, err)
	return proofs[0].Name()
}

// storeSQSQueues leaves a standard queue with tags and a dead-letter queue, and a FIFO queue, each with a message.
func (c *cluster) storeSQSQueues() {
	c.commands(`sqs CreateQueue {"QueueName":"failed"}`,
		`sqs CreateQueue {"QueueName":"Jobs","tags":{"team":"shop"},"Attributes":{"RedrivePolicy":`+
			`"{\"deadLetterTargetArn\":\"arn:aws:sqs:sealmq:000000000000:failed\",\"maxReceiveCount\":3}"}}`,
		`sqs CreateQueue {"QueueName":"steps.fifo","Attributes":{"FifoQueue":"true"}}`,
		`sqs SendMessage {"QueueUrl":"$QUEUES/Jobs","MessageBody":"job",`+
			`"MessageAttributes":{"size":{"DataType":"Number","StringValue":"3"}}}`,
		`sqs SendMessage {"QueueUrl":"$QUEUES/steps.fifo","MessageBody":"step","MessageGroupId":"g",`+
			`"MessageDeduplicationId":"1"}`)
}
