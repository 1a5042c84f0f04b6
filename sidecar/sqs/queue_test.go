package sqs_test

import (
	"fmt"
	"maps"
	"net/http"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/internal/rig"
	"github.com/sealmq/sealmq/sidecar/sqs"
	"github.com/sealmq/sealmq/wire"
)

// queueWorld is a cluster in which shop may create mailboxes, and producer may only send to those in "shared.>".
type queueWorld struct {
	cluster *clienttest.Cluster
	// shop and twin are sidecars of one identity.
	shop, twin, producer *endpoint
	// goShop is a Go client of that identity.
	goShop *client.Client
	// While these are not 0, requests that read or write labels fail with them as their codes.
	failGet, failPut *atomic.Uint32
}

func TestQueues(t *testing.T) {
	t.Parallel()
	cluster := clienttest.StartWith(t, clienttest.Options{NoGrants: true})
	w := queueWorld{cluster: cluster, failGet: new(atomic.Uint32), failPut: new(atomic.Uint32)}
	r := rig.Of(cluster.Admin().Cluster())
	r.Fault = func(_ string, request uint8) (code uint16, done bool) {
		switch wire.Type(request) {
		case wire.TypeLabelsGet:
			return uint16(w.failGet.Load()), false
		case wire.TypeLabelsPut:
			return uint16(w.failPut.Load()), false
		}
		return 0, false
	}
	w.shop, w.twin = startSQS(t, cluster, "shop"), startSQS(t, cluster, "shop")
	w.producer, w.goShop = startSQS(t, cluster, "producer"), cluster.Client("shop")
	cluster.Grant("shop", "manage,send,stat", ">")
	cluster.Grant("producer", "send", "shared.>")
	for _, c := range []struct {
		name string
		run  func(queueWorld, *testing.T)
	}{
		{"protocol", queueWorld.testProtocol},
		{"bad bodies", queueWorld.testBadBodies},
		{"defaults", queueWorld.testDefaults},
		{"attributes", queueWorld.testAttributes},
		{"bad parameters", queueWorld.testBadParameters},
		{"repeated creation", queueWorld.testRepeatedCreation},
		{"interrupted creation", queueWorld.testInterruptedCreation},
		{"two sidecars", queueWorld.testTwoSidecars},
		{"producer", queueWorld.testProducer},
		{"ordinary mailbox", queueWorld.testOrdinaryMailbox},
		{"deletion", queueWorld.testDeletion},
		{"purge", queueWorld.testPurge},
		{"listing", queueWorld.testListing},
		{"tags", queueWorld.testTags},
		{"redrive policy", queueWorld.testRedrivePolicy},
		{"without labels", queueWorld.testWithoutLabels},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := w
			w.shop, w.twin, w.producer = w.shop.in(t), w.twin.in(t), w.producer.in(t)
			defer w.failGet.Store(0)
			defer w.failPut.Store(0)
			c.run(w, t)
		})
	}
}

func (w queueWorld) hasSettings(t *testing.T, mailbox string, want ...string) {
	t.Helper()
	m, err := w.goShop.ShowMailbox(t.Context(), mailbox)
	for _, setting := range want {
		if !slices.ContainsFunc(m.Settings, func(s client.Setting) bool { return s.String() == setting }) {
			t.Errorf("%s lacks %s: %v, error %v", mailbox, setting, m.Settings, err)
		}
	}
}

func (s *endpoint) applies(queue, want string) {
	s.t.Helper()
	if got, err := sqs.SettingsForMessages(s.t.Context(), s.Backend(), queue); got != want {
		s.t.Errorf("the sidecar applies\n%s, want\n%s (error %v)", got, want, err)
	}
}

func (w queueWorld) testDefaults(t *testing.T) {
	url := w.shop.create("Plain")
	found := w.shop.ok("GetQueueUrl", obj{"QueueName": "Plain"})["QueueUrl"]
	if url != w.shop.URL+"/000000000000/Plain" || found != url {
		t.Errorf("the URL is %s", url)
	}
	w.shop.fails("QueueDoesNotExist", "GetQueueUrl", obj{"QueueName": "plain"})
	got := w.shop.attributes(url, "All")
	created, _ := strconv.ParseInt(got["CreatedTimestamp"], 10, 64)
	want := pairs("ApproximateNumberOfMessages", "0", "ApproximateNumberOfMessagesDelayed", "0",
		"ApproximateNumberOfMessagesNotVisible", "0", "CreatedTimestamp", fmt.Sprint(created), "DelaySeconds", "0",
		"LastModifiedTimestamp", fmt.Sprint(created), "MaximumMessageSize", "1048576",
		"MessageRetentionPeriod", "345600", "QueueArn", "arn:aws:sqs:sealmq:000000000000:Plain",
		"ReceiveMessageWaitTimeSeconds", "0", "SqsManagedSseEnabled", "true", "VisibilityTimeout", "30")
	if !maps.Equal(got, want) || time.Since(time.Unix(created, 0)).Abs() > time.Hour {
		t.Errorf("got %v", got)
	}
	w.hasSettings(t, "plain.caps-1", "ttl=4d", "lease=30s", "failures=1000000", "backoff-max=100ms", "on-dead=hold")
	if got := w.shop.attributes(url); got != nil {
		t.Errorf("without names: %v", got)
	}
	got = w.shop.attributes(url, "DelaySeconds", "Policy", "FifoQueue")
	if !maps.Equal(got, pairs("DelaySeconds", "0")) {
		t.Errorf("by name: %v", got)
	}
	w.shop.has("https://sqs.eu-west-1.amazonaws.example/123456789012/Plain", "VisibilityTimeout", "30")

	w.shop.has(w.shop.create("plain.fifo", "FifoQueue", "True"), "FifoQueue", "true",
		"ContentBasedDeduplication", "false", "DeduplicationScope", "queue", "FifoThroughputLimit", "perQueue")
	w.hasSettings(t, "plain.fifo", "on-dead=continue")
}

func (w queueWorld) testAttributes(t *testing.T) {
	all := []string{"FifoQueue", "true", "ContentBasedDeduplication", "true", "DeduplicationScope", "messageGroup",
		"FifoThroughputLimit", "perMessageGroupId", "DelaySeconds", "900", "MaximumMessageSize", "1024",
		"MessageRetentionPeriod", "1209600", "ReceiveMessageWaitTimeSeconds", "20", "VisibilityTimeout", "0"}
	w.twin.has(w.shop.create("created.fifo", all...), all...)
	url := w.shop.create("changed.fifo", "FifoQueue", "true")
	w.shop.set(url, all...)
	w.twin.has(url, all...)
	w.twin.applies("changed.fifo",
		"own=true fifo=true delay=15m0s wait=20s size=1024 content=true group=true zero=true redrive=<nil>")

	// A request that is refused changes nothing, also if only the combination with stored values is wrong.
	w.shop.fails("InvalidAttributeValue", "SetQueueAttributes", obj{"QueueUrl": url,
		"Attributes": pairs("DeduplicationScope", "queue", "DelaySeconds", "1", "VisibilityTimeout", "1")})
	w.twin.has(url, all...)

	w.shop.set(url, "DelaySeconds", "0", "VisibilityTimeout", "1", "MessageRetentionPeriod", "60", "Policy", "")
	w.twin.has(url, "DelaySeconds", "0", "VisibilityTimeout", "1", "MaximumMessageSize", "1024", "Policy", "")
	w.hasSettings(t, "changed.fifo", "lease=1s", "ttl=1m")

	// A label that the owner has edited to nonsense stops the queue until it is corrected.
	_, err := w.goShop.UpdateLabels(t.Context(), "changed.fifo", func(labels map[string]string) error {
		labels["sqs.DelaySeconds"], labels["sqs.LastModifiedTimestamp"] = "soon", "99999999999"
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	w.shop.fails("InvalidAttributeValue", "GetQueueAttributes", obj{"QueueUrl": url})
	w.shop.set(url, "DelaySeconds", "5")
	got := w.shop.attributes(url, "DelaySeconds", "LastModifiedTimestamp")
	if got["DelaySeconds"] != "5" || got["LastModifiedTimestamp"] == "99999999999" {
		t.Errorf("got %v", got)
	}
}

func (w queueWorld) testBadParameters(t *testing.T) {
	url := w.shop.create("strict")
	for _, c := range [][3]string{
		{"InvalidAttributeName", "Colour", "red"},
		{"InvalidAttributeName", "delaySeconds", "1"},
		{"InvalidAttributeName", "All", "1"},
		{"InvalidAttributeName", "QueueArn", "x"},
		{"InvalidAttributeName", "ContentBasedDeduplication", "true"},
		{"InvalidAttributeValue", "DelaySeconds", "901"},
		{"InvalidAttributeValue", "DelaySeconds", "-1"},
		{"InvalidAttributeValue", "DelaySeconds", ""},
		{"InvalidAttributeValue", "MaximumMessageSize", "1023"},
		{"InvalidAttributeValue", "MaximumMessageSize", "1048577"},
		{"InvalidAttributeValue", "MessageRetentionPeriod", "59"},
		{"InvalidAttributeValue", "MessageRetentionPeriod", "1209601"},
		{"InvalidAttributeValue", "ReceiveMessageWaitTimeSeconds", "21"},
		{"InvalidAttributeValue", "VisibilityTimeout", "43201"},
		{"InvalidAttributeValue", "SqsManagedSseEnabled", "no"},
		{"InvalidAttributeValue", "RedrivePolicy", "{}"},
		{"InvalidAttributeValue", "RedrivePolicy", redriveTo("missing", "3")},
		{"InvalidAttributeValue", "Policy", "[]"},
		{"InvalidAttributeValue", "Policy", `{"Id":"` + strings.Repeat("x", 8<<10) + `"}`},
		{"InvalidAttributeValue", "RedriveAllowPolicy", `{"redrivePermission":"byQueue"}`},
		{"InvalidAttributeValue", "KmsMasterKeyId", "a b"},
		{"InvalidAttributeValue", "KmsDataKeyReusePeriodSeconds", "59"},
	} {
		w.shop.fails(c[0], "CreateQueue", obj{"QueueName": "refused", "Attributes": pairs(c[1], c[2])})
		w.shop.fails(c[0], "SetQueueAttributes", obj{"QueueUrl": url, "Attributes": pairs(c[1], c[2])})
	}
	w.shop.fails("QueueDoesNotExist", "GetQueueUrl", obj{"QueueName": "refused"})
	for _, name := range []string{"a b", "refused.fifo", strings.Repeat("q", 81), "Shop.jobs", "shop.>"} {
		w.shop.fails("InvalidParameterValue", "CreateQueue", obj{"QueueName": name})
	}
	w.shop.fails("InvalidAttributeName", "GetQueueAttributes", obj{"QueueUrl": url, "AttributeNames": []string{"x"}})
	fifo := pairs("FifoQueue", "true")
	w.shop.fails("InvalidParameterValue", "CreateQueue", obj{"QueueName": "refused", "Attributes": fifo})
	w.shop.fails("InvalidAttributeName", "SetQueueAttributes", obj{"QueueUrl": url, "Attributes": fifo})
	for action, in := range map[string]obj{
		"DeleteQueue": {}, "PurgeQueue": {}, "GetQueueAttributes": {}, "ListQueueTags": {},
		"ListDeadLetterSourceQueues": {}, "SetQueueAttributes": {"Attributes": pairs("DelaySeconds", "1")},
		"TagQueue": {"Tags": pairs("a", "b")}, "UntagQueue": {"TagKeys": []string{"a"}},
	} {
		if len(in) > 0 {
			w.shop.fails("MissingParameter", action, obj{"QueueUrl": url})
		}
		w.shop.fails("MissingParameter", action, in)
		in["QueueUrl"] = url + "/>"
		w.shop.fails("InvalidAddress", action, in)
		in["QueueUrl"] = url + "-missing"
		w.shop.fails("QueueDoesNotExist", action, in)
		in["QueueUrl"] = url
		w.producer.fails("AccessDenied", action, in)
	}
	w.shop.fails("MissingParameter", "CreateQueue", obj{})
	w.shop.fails("MissingParameter", "GetQueueUrl", obj{})
	w.shop.fails("InvalidParameterValue", "CreateQueue", obj{"QueueName": ""})
	w.shop.fails("InvalidParameterValue", "GetQueueUrl", obj{"QueueName": ""})
	w.shop.fails("QueueDoesNotExist", "DeleteMessage", obj{"QueueUrl": "missing", "ReceiptHandle": "x"})
	w.shop.fails("QueueDoesNotExist", "ChangeMessageVisibility",
		obj{"QueueUrl": "missing", "ReceiptHandle": "x", "VisibilityTimeout": 1})
	for _, c := range []struct {
		action, want string
		in           obj
	}{
		{"SendMessage", `"DelaySeconds"`, obj{"DelaySeconds": "1"}},
		{"ChangeMessageVisibility", `"ReceiptHandle"`, obj{"ReceiptHandle": 1}},
		{"DeleteMessageBatch", `"Entries.1.Id"`, obj{"Entries": []obj{{"Id": "a"}, {"Id": 1}}}},
	} {
		if text := w.shop.fails("SerializationException", c.action, c.in); !strings.Contains(text, c.want) {
			t.Errorf("%s: the error does not name %s: %s", c.action, c.want, text)
		}
	}
}

func (w queueWorld) testRepeatedCreation(t *testing.T) {
	in := obj{"QueueName": "again", "Attributes": pairs("VisibilityTimeout", "60"), "tags": pairs("team", "a")}
	url := w.shop.ok("CreateQueue", in)["QueueUrl"].(string)
	w.twin.ok("CreateQueue", in)
	w.twin.create("again")
	w.twin.create("again", "VisibilityTimeout", "060", "DelaySeconds", "0", "FifoQueue", "false")
	for _, other := range []obj{
		{"Attributes": pairs("VisibilityTimeout", "30")}, {"Attributes": pairs("DelaySeconds", "1")},
		{"tags": pairs("team", "b")}, {"tags": pairs("other", "")},
	} {
		other["QueueName"] = "again"
		w.twin.fails("QueueNameExists", "CreateQueue", other)
	}
	w.shop.has(url, "VisibilityTimeout", "60", "DelaySeconds", "0")

	// The same holds for a queue that needed no label for its attributes.
	w.shop.create("bare")
	w.twin.fails("QueueNameExists", "CreateQueue", obj{"QueueName": "bare", "Attributes": pairs("DelaySeconds", "1")})
}

func (w queueWorld) testInterruptedCreation(t *testing.T) {
	in := obj{"QueueName": "half", "Attributes": pairs("DelaySeconds", "7"), "tags": pairs("team", "a")}
	w.failPut.Store(uint32(wire.CodeInternal))
	w.shop.fails("InternalFailure", "CreateQueue", in)
	w.failPut.Store(0)
	w.shop.has("half", "DelaySeconds", "0")
	w.twin.ok("CreateQueue", in)
	w.shop.has("half", "DelaySeconds", "7")
}

func (w queueWorld) testTwoSidecars(t *testing.T) {
	together := func(action string, in ...obj) (succeeded []int) {
		answers := make([]answer, len(in))
		var all sync.WaitGroup
		for i := range in {
			all.Go(func() { answers[i] = []*endpoint{w.shop, w.twin}[i%2].call(action, in[i]) })
		}
		all.Wait()
		for i, a := range answers {
			if a.status == http.StatusOK {
				succeeded = append(succeeded, i)
			} else {
				w.shop.refused("QueueNameExists", a)
			}
		}
		return succeeded
	}
	delayed := func(name string, seconds int) obj {
		return obj{"QueueName": name, "Attributes": pairs("DelaySeconds", fmt.Sprint(seconds))}
	}
	if got := together("CreateQueue", slices.Repeat([]obj{delayed("same", 1)}, 4)...); len(got) != 4 {
		t.Errorf("of equal requests, %v succeeded", got)
	}
	won := together("CreateQueue", delayed("race", 0), delayed("race", 1), delayed("race", 2), delayed("race", 3))
	if len(won) != 1 {
		t.Fatalf("of different requests, %v succeeded", won)
	}
	w.shop.has("race", "DelaySeconds", fmt.Sprint(won[0]))

	all := []string{"DelaySeconds", "9", "MaximumMessageSize", "2048", "ReceiveMessageWaitTimeSeconds", "3",
		"VisibilityTimeout", "0", "MessageRetentionPeriod", "600"}
	var changes []obj
	for pair := range slices.Chunk(all, 2) {
		changes = append(changes, obj{"QueueUrl": "race", "Attributes": pairs(pair...)})
	}
	together("SetQueueAttributes", changes...)
	w.shop.has("race", all...)
}

// The producer makes the calls with which Celery starts.
func (w queueWorld) testProducer(t *testing.T) {
	const name = "shared.tasks.fifo"
	forSenders := []string{"FifoQueue", "true", "DelaySeconds", "2", "ContentBasedDeduplication", "true"}
	w.shop.create(name, append(forSenders, "VisibilityTimeout", "77")...)
	if got := w.producer.ok("ListQueues", obj{}); len(got) > 0 {
		t.Errorf("the producer lists %v", got)
	}
	url := w.producer.create(name, "FifoQueue", "true", "VisibilityTimeout", "1800")
	if got := w.producer.ok("GetQueueUrl", obj{"QueueName": name})["QueueUrl"]; got != url {
		t.Errorf("got %s and %s", got, url)
	}
	if got := w.producer.attributes(url, "ApproximateNumberOfMessages"); got["ApproximateNumberOfMessages"] != "-1" {
		t.Errorf("got %v", got)
	}
	w.producer.has(url, append(forSenders, "VisibilityTimeout", "77", "ApproximateNumberOfMessages", "")...)
	w.producer.applies(name,
		"own=false fifo=true delay=2s wait=0s size=1048576 content=true group=false zero=false redrive=<nil>")

	w.producer.fails("QueueNameExists", "CreateQueue",
		obj{"QueueName": name, "Attributes": pairs("FifoQueue", "true", "DelaySeconds", "3")})
	w.producer.fails("AccessDenied", "GetQueueAttributes",
		obj{"QueueUrl": url, "AttributeNames": []string{"All", "ApproximateNumberOfMessagesDelayed"}})
	for _, attribute := range []string{"DelaySeconds", "VisibilityTimeout"} {
		w.producer.fails("AccessDenied", "SetQueueAttributes",
			obj{"QueueUrl": url, "Attributes": pairs(attribute, "5")})
	}
	w.producer.fails("AccessDenied", "TagQueue", obj{"QueueUrl": url, "Tags": pairs("a", "b")})
	w.producer.fails("AccessDenied", "PurgeQueue", obj{"QueueUrl": url})
	w.producer.fails("AccessDenied", "DeleteQueue", obj{"QueueUrl": url})
	if text := w.producer.fails("QueueDoesNotExist", "GetQueueUrl", obj{"QueueName": "shared.new"}); !strings.Contains(
		text, "shared.new") {
		t.Errorf("the error does not name the mailbox: %s", text)
	}
	for _, name := range []string{"shared.new", "new"} {
		if text := w.producer.fails("AccessDenied", "CreateQueue", obj{"QueueName": name}); !strings.Contains(text,
			"grant add producer manage "+name) || !strings.Contains(text, "let the receiving service create it") ||
			strings.Contains(text, "producer send") == strings.HasPrefix(name, "shared.") {
			t.Errorf("the error does not name the grant: %s", text)
		}
	}
}

func (w queueWorld) testOrdinaryMailbox(t *testing.T) {
	if _, err := w.goShop.CreateMailbox(t.Context(), "ordinary", client.NoKeys()); err != nil {
		t.Fatal(err)
	}
	w.shop.has("ordinary", "MessageRetentionPeriod", "1209600", "VisibilityTimeout", "30", "DelaySeconds", "0")
	w.shop.create("ordinary")
	if _, err := w.goShop.Send(t.Context(), "ordinary", []byte("x")); err != nil {
		t.Errorf("CreateQueue has left the mailbox without keys: %v", err)
	}
	w.shop.fails("QueueNameExists", "CreateQueue",
		obj{"QueueName": "ordinary", "Attributes": pairs("DelaySeconds", "1")})
	w.hasSettings(t, "ordinary", "failures=20", "ttl=14d")

	w.shop.set("ordinary", "VisibilityTimeout", "0")
	_, err := w.goShop.SetMailbox(t.Context(), "ordinary", client.LeaseSetting(time.Second),
		client.TTLSetting(30*24*time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	w.shop.has("ordinary", "VisibilityTimeout", "1", "MessageRetentionPeriod", "2592000")

	// With 20 failures, a message would die before it could be moved.
	w.shop.create("ordinary-failed")
	w.shop.set("ordinary", "RedrivePolicy", redriveTo("ordinary-failed", "100"))
	w.hasSettings(t, "ordinary", "failures=1000000")
}

func (w queueWorld) testDeletion(t *testing.T) {
	const name = "shared.brief"
	w.shop.ok("CreateQueue", obj{"QueueName": name, "Attributes": pairs("DelaySeconds", "5"), "tags": pairs("a", "b")})
	w.shop.set(name, "MaximumMessageSize", "2048")
	w.producer.has(name, "DelaySeconds", "5")
	w.twin.ok("DeleteQueue", obj{"QueueUrl": name})
	for _, s := range []*endpoint{w.shop, w.twin, w.producer} {
		s.fails("QueueDoesNotExist", "GetQueueAttributes", obj{"QueueUrl": name})
	}
	w.twin.create(name, "ReceiveMessageWaitTimeSeconds", "1")
	for _, s := range []*endpoint{w.shop, w.twin, w.producer} {
		s.has(name, "DelaySeconds", "0", "MaximumMessageSize", "1048576", "ReceiveMessageWaitTimeSeconds", "1")
		if tags := s.ok("ListQueueTags", obj{"QueueUrl": name}); len(tags) > 0 {
			t.Errorf("the new queue has %v", tags)
		}
	}
}

func (w queueWorld) testPurge(t *testing.T) {
	url := w.shop.create("full", "DelaySeconds", "1")
	send := func(opts ...client.SendOption) {
		if _, err := w.goShop.Send(t.Context(), "full", []byte("x"), opts...); err != nil {
			t.Fatal(err)
		}
	}
	send()
	send(client.OrderKey("k"))
	got, err := w.goShop.Receive(t.Context(), "full", client.Max(2))
	if err != nil || len(got) != 2 {
		t.Fatal(len(got), err)
	}
	if err := got[0].Nack(t.Context(), client.Final()); err != nil {
		t.Fatal(err)
	}
	send(client.OrderKey("k"))
	send()
	send()
	send(client.After(time.Hour))
	send(client.After(time.Hour))
	counts := func(visible, notVisible, delayed string) {
		t.Helper()
		w.shop.has(url, "ApproximateNumberOfMessages", visible, "ApproximateNumberOfMessagesNotVisible", notVisible,
			"ApproximateNumberOfMessagesDelayed", delayed, "DelaySeconds", "1")
	}
	counts("3", "1", "2")
	w.shop.ok("PurgeQueue", obj{"QueueUrl": url})
	counts("0", "0", "0")
	if m, err := w.goShop.ShowMailbox(t.Context(), "full"); err != nil || m.Dead != 0 {
		t.Errorf("the mailbox has %d dead letters, error %v", m.Dead, err)
	}
}

// list returns the names of the queues on all pages.
func (s *endpoint) list(action string, in obj) (names []string, pages int) {
	s.t.Helper()
	for {
		var out struct {
			QueueURLs []string
			NextToken string
		}
		s.into(&out, action, in)
		for _, url := range out.QueueURLs {
			names = append(names, path.Base(url))
		}
		if pages++; out.NextToken == "" {
			return names, pages
		}
		in["NextToken"] = out.NextToken
	}
}

func (w queueWorld) testListing(t *testing.T) {
	s := startSQS(t, w.cluster, "shop", withPrefix("list."))
	for _, name := range []string{"a", "Ab", "ab", "_b", "list.a.x", "a.outside"} {
		s.create(name)
	}
	s.create("a.fifo", "FifoQueue", "true")
	for prefix, want := range map[string]string{
		"": "_b a a.fifo list.a.x ab Ab", "a": "a a.fifo ab", "A": "Ab", "_": "_b", "a.": "a.outside a.fifo",
		"list.a.": "list.a.fifo list.a.x", "l": "", "*": "", "..": "", strings.Repeat("a", 300): "",
	} {
		got, _ := s.list("ListQueues", obj{"QueueNamePrefix": prefix})
		paged, pages := s.list("ListQueues", obj{"QueueNamePrefix": prefix, "MaxResults": 1})
		if strings.Join(got, " ") != want || !slices.Equal(got, paged) || pages != max(len(got), 1) {
			t.Errorf("prefix %q: got %v, and %v on %d pages, want %s", prefix, got, paged, pages, want)
		}
	}
	if got, _ := w.shop.list("ListQueues", obj{"QueueNamePrefix": "lis"}); len(got) != 6 || got[1] != "list.a" {
		t.Errorf("a sidecar without a prefix lists %v", got)
	}
	for _, in := range []obj{{"MaxResults": 0}, {"MaxResults": 1001}, {"NextToken": "?"}, {"NextToken": "Pg"}} {
		s.fails("InvalidParameterValue", "ListQueues", in)
	}
}

func (w queueWorld) testTags(t *testing.T) {
	url := w.shop.create("tagged", "DelaySeconds", "1")
	has := func(want map[string]string) {
		t.Helper()
		var out struct{ Tags map[string]string }
		if w.twin.into(&out, "ListQueueTags", obj{"QueueUrl": url}); !maps.Equal(out.Tags, want) {
			t.Errorf("got %v, want %v", out.Tags, want)
		}
	}
	w.shop.ok("TagQueue", obj{"QueueUrl": url, "Tags": pairs("team", "a", "Team", "", "größe", "x y:/=+-@_.")})
	w.shop.ok("TagQueue", obj{"QueueUrl": url, "Tags": pairs("team", "b")})
	w.shop.ok("UntagQueue", obj{"QueueUrl": url, "TagKeys": []string{"größe", "missing", "DelaySeconds"}})
	has(pairs("team", "b", "Team", ""))
	w.shop.has(url, "DelaySeconds", "1")

	many := func(n int, letter string) map[string]string {
		tags := map[string]string{}
		for i := range n {
			tags[fmt.Sprintf("%0128d", i)] = strings.Repeat(letter, 256)
		}
		return tags
	}
	for _, tags := range []map[string]string{pairs("", "a"), pairs("aws:x", "a"), pairs("a", "\n"), pairs("a!", ""),
		pairs(strings.Repeat("k", 129), ""), pairs("a", strings.Repeat("v", 257)), many(51, "v"), many(48, "語")} {
		w.shop.fails("InvalidParameterValue", "TagQueue", obj{"QueueUrl": url, "Tags": tags})
		w.shop.fails("InvalidParameterValue", "CreateQueue", obj{"QueueName": "untaggable", "tags": tags})
	}
	w.shop.fails("QueueDoesNotExist", "GetQueueUrl", obj{"QueueName": "untaggable"})
	w.shop.fails("InvalidParameterValue", "TagQueue", obj{"QueueUrl": url, "Tags": many(49, "v")})
	has(pairs("team", "b", "Team", ""))
	w.shop.ok("UntagQueue", obj{"QueueUrl": url, "TagKeys": []string{"team", "Team"}})
	w.shop.ok("TagQueue", obj{"QueueUrl": url, "Tags": many(50, "v")})
	has(many(50, "v"))
}

func (w queueWorld) testRedrivePolicy(t *testing.T) {
	w.shop.create("Failed")
	w.shop.create("failed.fifo", "FifoQueue", "true")
	w.shop.create("first", "RedrivePolicy", redriveTo("Failed", `"3"`))
	w.shop.create("first", "RedrivePolicy", redriveTo("Failed", "3"))
	w.shop.create("second", "RedrivePolicy", `{"deadLetterTargetArn": "arn:aws:sqs:eu-west-1:123456789012:Failed"}`)
	w.twin.has("first", "RedrivePolicy", redriveTo("Failed", "3"))
	w.twin.has("second", "RedrivePolicy",
		`{"deadLetterTargetArn":"arn:aws:sqs:eu-west-1:123456789012:Failed","maxReceiveCount":10}`)
	w.shop.set("second", "RedrivePolicy", redriveTo("Failed", "10"))
	w.twin.has("second", "RedrivePolicy", redriveTo("Failed", "10"))
	const allowed = `{"redrivePermission":"byQueue","sourceQueueArns":["arn:aws:sqs:eu-west-1:123456789012:first"]}`
	w.shop.set("second", "RedriveAllowPolicy", allowed)
	w.twin.has("second", "RedriveAllowPolicy", allowed)
	sources := func(queue, want string) {
		t.Helper()
		got, _ := w.shop.list("ListDeadLetterSourceQueues", obj{"QueueUrl": queue, "MaxResults": 1})
		if strings.Join(got, " ") != want {
			t.Errorf("the sources of %s are %v, want %s", queue, got, want)
		}
	}
	sources("Failed", "first second")
	w.shop.set("second", "RedrivePolicy", "")
	w.twin.has("second", "RedrivePolicy", "")
	sources("Failed", "first")
	if got := w.shop.ok("ListDeadLetterSourceQueues", obj{"QueueUrl": "first"}); got["queueUrls"] == nil {
		t.Errorf("the required member is missing in %v", got)
	}
	for _, policy := range []string{redriveTo("first", "3"), redriveTo("failed.fifo", "3"), redriveTo("Failed", "0"),
		redriveTo("Failed", "1001"), redriveTo("Failed", `3,"other":1`), `{"deadLetterTargetArn":"Failed"}`} {
		w.shop.fails("InvalidAttributeValue", "SetQueueAttributes",
			obj{"QueueUrl": "first", "Attributes": pairs("RedrivePolicy", policy)})
	}

	// Another identity gets no dead letters, even if it has taken the name of the dead-letter queue.
	w.shop.create("taken")
	w.shop.set("first", "RedrivePolicy", redriveTo("taken", "3"))
	if got, err := sqs.DeadLetterMailbox(t.Context(), w.shop.Backend(), "first"); got != "taken" {
		t.Errorf("got %q and %v", got, err)
	}
	w.shop.ok("DeleteQueue", obj{"QueueUrl": "taken"})
	stranger := startSQS(t, w.cluster, "stranger")
	w.cluster.Grant("stranger", "manage", "taken")
	stranger.create("taken")
	if got, err := sqs.DeadLetterMailbox(t.Context(), w.shop.Backend(), "first"); err == nil {
		t.Errorf("messages would move to %s", got)
	}
	w.shop.fails("InvalidAttributeValue", "SetQueueAttributes",
		obj{"QueueUrl": "second", "Attributes": pairs("RedrivePolicy", redriveTo("taken", "3"))})

	// The manage permission allows what it allows for any mailbox, but labels need the owner's signature.
	w.shop.set("taken", "VisibilityTimeout", "5", "DelaySeconds", "0")
	stranger.has("taken", "VisibilityTimeout", "5")
	w.shop.fails("AccessDenied", "SetQueueAttributes",
		obj{"QueueUrl": "taken", "Attributes": pairs("RedrivePolicy", redriveTo("Failed", "3"))})
}

// Labels that cannot be read are not taken for missing labels.
func (w queueWorld) testWithoutLabels(t *testing.T) {
	url := w.shop.create("older")
	w.failGet.Store(uint32(wire.CodeUnsupported))
	text := w.shop.fails("UnsupportedOperation", "GetQueueAttributes", obj{"QueueUrl": url})
	if !strings.Contains(text, "sealmq doctor") {
		t.Errorf("the error does not say what to do: %s", text)
	}
	w.failGet.Store(uint32(wire.CodeInternal))
	w.shop.fails("InternalFailure", "GetQueueAttributes", obj{"QueueUrl": url})
	w.shop.ok("DeleteQueue", obj{"QueueUrl": url})
}
