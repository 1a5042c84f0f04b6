package interop

import (
	"io"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/sqs"
)

// javaSite runs the programs in the folder java, with the settings and the sidecar's flags of the Java page.
type javaSite struct {
	javaProject
	flags string
	// billing is a separate sidecar, which outlives the workers that use it.
	billing  *sidecar
	endpoint string
	sdk      *goSDK
}

func startJavaSite(t *testing.T) *javaSite {
	j := &javaSite{javaProject: startJavaProject(t)}
	j.write(t, "application.properties", readJavaFile(t, javaProperties))
	j.env = append(j.env,
		"CLASSPATH="+filepath.Join(*javaDir, "classes")+":"+firstLine(t, filepath.Join(*javaDir, "classpath")))
	_, j.flags, _ = strings.Cut(strings.ReplaceAll(readJavaFile(t, "run.sh"), "\\\n", ""), " sidecar ")
	j.flags, _, _ = strings.Cut(j.flags, " -- ")

	tokenFile, urlTokenFile := filepath.Join(j.dir, "token"), filepath.Join(j.dir, "url-token")
	// The page's own tests run without batches, so these cover Spring with them.
	j.billing = &sidecar{name: "billing", url: "http://127.0.0.1:0", args: slices.Concat([]string{
		"sealmq", "--context", filepath.Join(j.dir, "billing.creds"), "sidecar",
		"--token-file", tokenFile, "--sqs-url-token-file", urlTokenFile,
	}, strings.Fields(j.flags), []string{"--sqs-group-batches"})}
	j.billing.start(t)
	j.billing.token = firstLine(t, tokenFile)
	j.endpoint = j.billing.url + "/sqs-token/" + firstLine(t, urlTokenFile)
	j.sdk = newGoSDK(t, j.billing)
	return j
}

// run starts a program under a sidecar of its own.
func (j *javaSite) run(t *testing.T, service, program string, flags ...string) *process {
	t.Helper()
	return j.start(t, "sh", "exec sealmq --context "+service+".creds sidecar "+j.flags+" "+strings.Join(flags, " ")+
		" -- java interop."+program)
}

func (j *javaSite) createQueue(t *testing.T, name string, a attributes) *string {
	t.Helper()
	if strings.HasSuffix(name, ".fifo") {
		a["FifoQueue"] = "true"
	}
	return j.sdk.create(t, name, a)
}

func (j *javaSite) startWorker(t *testing.T, queue string) *process {
	t.Helper()
	worker := j.start(t, "sh", "AWS_ENDPOINT_URL_SQS="+j.endpoint+" exec java interop.SpringWorker --queue="+queue)
	worker.await(t, "listening")
	return worker
}

// send sends as billing. In a FIFO queue, each body is its own group.
func (j *javaSite) send(t *testing.T, url *string, body string) {
	t.Helper()
	in := &sqs.SendMessageInput{QueueUrl: url, MessageBody: &body}
	if strings.HasSuffix(*url, ".fifo") {
		in.MessageGroupId, in.MessageDeduplicationId = &body, &body
	}
	call(t, j.sdk.SendMessage, in)
}

// isPolled reports whether a receive is waiting in the sidecar of the workers.
func (j *javaSite) isPolled(t *testing.T) bool {
	t.Helper()
	request, err := http.NewRequestWithContext(patient(t), http.MethodGet, j.billing.url+"/metrics", nil)
	check(t, err)
	request.Header.Set("Authorization", "Bearer "+j.billing.token)
	answer, err := http.DefaultClient.Do(request)
	check(t, err)
	defer answer.Body.Close()
	metrics, err := io.ReadAll(answer.Body)
	check(t, err)
	return !strings.Contains(string(metrics), "\nsealmq_sidecar_receives 0\n")
}

// listFinished returns the bodies with a prefix that a worker has handled, in order. A busy machine can repeat some.
func listFinished(worker *process, prefix string) (bodies []string) {
	for _, m := range regexp.MustCompile(`finished (`+prefix+`\S*)`).FindAllStringSubmatch(worker.stdout.String(), -1) {
		if !slices.Contains(bodies, m[1]) {
			bodies = append(bodies, m[1])
		}
	}
	return bodies
}

// TestJVMSpring has a producer that may only send, singly and in batches, and a worker whose handler fails once.
func TestJVMSpring(t *testing.T) {
	j := startJavaSite(t)
	for _, queue := range []string{"billing.jobs", "billing.jobs.fifo"} {
		isFIFO := strings.HasSuffix(queue, ".fifo")
		j.createQueue(t, queue, attributes{"VisibilityTimeout": "5"})
		j.run(t, "shop", "SpringProducer "+queue+" a1 a1 b1,a2-fail,b2,a3 a4,b3").wait(t)
		stored := j.count(t, queue)
		equal(t, "whether "+queue+" has dropped the duplicate", stored.Ready+stored.Behind == 7, isFIFO)

		worker := j.startWorker(t, queue)
		worker.await(t, "began a1 count=1 sender=shop cents=250")
		worker.await(t, "began a2-fail count=[2-9]")
		j.awaitEmpty(t, queue)
		worker.kill()
		for group, want := range map[string]string{"a": "a1 a2-fail a3 a4", "b": "b1 b2 b3"} {
			got := listFinished(worker, group)
			if !isFIFO {
				slices.Sort(got)
			}
			equal(t, "what was handled of "+queue, strings.Join(got, " "), want)
		}
	}
}

func TestJVMJobOutlastsItsVisibilityTimeout(t *testing.T) {
	j := startJavaSite(t)
	// A standard queue accepts the late acknowledgement. In a FIFO queue, the second delivery has to finish.
	for queue, body := range map[string]string{"billing.jobs": "outlast-alone", "billing.jobs.fifo": "outlast"} {
		url := j.createQueue(t, queue, attributes{"VisibilityTimeout": "10"})
		worker := j.startWorker(t, queue)
		// This job extends its timeout. It runs until the next job, which does not, has been delivered again.
		j.send(t, url, "extend")
		worker.await(t, "began extend")
		j.send(t, url, body)
		worker.await(t, "began "+body+" count=2")
		j.awaitEmpty(t, queue)
		worker.kill()
		equal(t, "the deliveries of the extended job", strings.Count(worker.stdout.String(), "began extend"), 1)
	}
}

func TestJVMConsumerIsKilledInAJob(t *testing.T) {
	j := startJavaSite(t)
	const queue = "billing.jobs"
	j.send(t, j.createQueue(t, queue, attributes{"VisibilityTimeout": "5"}), "hang")
	worker := j.startWorker(t, queue)
	worker.await(t, "began hang count=1")
	worker.kill()
	j.startWorker(t, queue).await(t, "finished hang")
	j.awaitEmpty(t, queue)
}

// TestJVMConsumerIsKilledInAPoll allows one receive. If the abandoned poll, which has an attempt ID, took the next
// message, that would move to the dead-letter queue unseen.
func TestJVMConsumerIsKilledInAPoll(t *testing.T) {
	j := startJavaSite(t)
	const queue, failed = "billing.jobs.fifo", "billing.failed.fifo"
	arn := j.sdk.attributes(t, j.createQueue(t, failed, attributes{}))["QueueArn"]
	url := j.createQueue(t, queue, attributes{
		"VisibilityTimeout": "30", "RedrivePolicy": `{"maxReceiveCount": 1, "deadLetterTargetArn": "` + arn + `"}`,
	})
	worker := j.startWorker(t, queue)
	eventually(t, "the worker polls", func() bool { return j.isPolled(t) })
	worker.kill()
	eventually(t, "the sidecar has noticed the kill", func() bool { return !j.isPolled(t) })
	j.send(t, url, "after")

	worker = j.startWorker(t, queue)
	j.awaitEmpty(t, queue)
	if moved := j.count(t, failed); moved != (mailboxCounts{}) {
		t.Fatalf("the dead-letter queue has %+v", moved)
	}
	equal(t, "the receive count", worker.await(t, `began after count=(\d+)`), "1")
}

func TestJVMBatchManagerIsThrottled(t *testing.T) {
	j := startJavaSite(t)
	const queue, grant = "billing.orders", "grant add shop send 'billing.>' --rate "
	j.operate(t, grant+"1/h")
	j.prints(t, "sh", "sealmq --context shop.creds send "+queue+" allowed")
	sender := j.run(t, "shop", "BatchSender "+queue+" 1 2 3 4 5", "--timeout 2s")
	sender.await(t, "SendMessageBatch got 403 RequestThrottled")
	j.operate(t, grant+"none")
	sender.wait(t) // The sidecar waits for up to a minute before it asks the node again.

	got := strings.Fields(bodies(j.sdk.take(t, new(queue), 6)))
	slices.Sort(got)
	equal(t, "what has arrived", strings.Join(got, " "), "1 2 3 4 5 allowed")
	equal(t, "the rest of the queue", j.count(t, queue), mailboxCounts{Leased: 6})
}

func TestJVMJMSRequest(t *testing.T) {
	j := startJavaSite(t)
	j.operate(t, "service add shop --owns shop.replies --out shop.creds")
	j.operate(t, "service add billing --sends shop.replies --out billing.creds")
	j.prints(t, "sh", "sealmq --context shop.creds mailbox create shop.replies")
	requester := j.run(t, "shop", "JmsPeer billing.orders shop.replies")
	seen := j.run(t, "billing", "JmsPeer billing.orders").wait(t)
	equal(t, "the reply", requester.await(t, `reply to (.*)\n`), "request-1: billed order 17")
	requester.wait(t)

	if !regexp.MustCompile(`JMS_SQSReplyToQueueURL=http://\S+/shop\.replies`).MatchString(seen) {
		t.Errorf("the receiver has not printed the URL of the reply queue:\n%s", seen)
	}
	if strings.Contains(seen, requester.await(t, `endpoint \S+/sqs-token/(\S+)\n`)) {
		t.Errorf("the receiver has seen the requester's token:\n%s", seen)
	}
}

// TestJVMPageHasTheClientOfJMS needs no Java.
func TestJVMPageHasTheClientOfJMS(t *testing.T) {
	source := readDocument(t, "test/interop/java/src/main/java/interop/JmsPeer.java")
	compact := func(code string) string { return strings.Join(strings.Fields(code), " ") }
	printed := block(t, javaPage, "java", "SqsClient.builder")
	if !strings.Contains(compact(source), compact(printed)) {
		t.Errorf("JmsPeer.java lacks this block of the page:\n%s", printed)
	}
}
