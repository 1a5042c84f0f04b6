package sqs_test

import (
	"bytes"
	"crypto/md5"
	"encoding/binary"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/internal/sys/network"
	"github.com/sealmq/sealmq/sidecar"
	"github.com/sealmq/sealmq/sidecar/sidecartest"
	"github.com/sealmq/sealmq/test/sim/bubble"
	"github.com/sealmq/sealmq/test/sim/simdisk"
	"github.com/sealmq/sealmq/test/sim/simnet"
)

// world is a cluster in virtual time, with a sidecar of the identity "shop".
type world struct {
	*endpoint
	cluster *clienttest.Cluster
}

func inWorld(t *testing.T, test func(*testing.T, *world)) { inWorldWith(t, clienttest.Options{}, test) }

func inWorldWith(t *testing.T, o clienttest.Options, test func(*testing.T, *world)) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		simnet.New(t, simnet.Options{})
		w := &world{endpoint: &endpoint{t: t}, cluster: clienttest.StartWith(onSimulatedDisk{t}, o)}
		w.endpoint = w.sidecar("shop")
		test(t, w)
	})
}

type onSimulatedDisk struct{ testing.TB }

func (t onSimulatedDisk) TempDir() string {
	dir, _ := simdisk.TempDir(t)
	return dir
}

// sidecar starts another sidecar.
func (w *world) sidecar(identity string, change ...func(*sidecar.Config)) *endpoint {
	listener, err := network.Listen("127.0.0.1:0")
	if err != nil {
		w.t.Fatal(err)
	}
	s := startSQS(w.t, w.cluster, identity, append(change, func(c *sidecar.Config) { c.Listener = listener })...)
	transport := &http.Transport{DialContext: network.DialContext, IdleConnTimeout: 45 * time.Second}
	s.HTTP.Transport = sidecartest.Checked(w.t, transport)
	w.t.Cleanup(transport.CloseIdleConnections)
	return s
}

// restart replaces the sidecar by one that remembers nothing.
func (w *world) restart() {
	w.Close()
	w.endpoint = w.sidecar(w.Name)
}

// post sends a message with the Go client.
func (w *world) post(from, mailbox, body string, opts ...client.SendOption) client.Sent {
	w.t.Helper()
	sent, err := w.cluster.Client(from).Send(w.t.Context(), mailbox, []byte(body), opts...)
	if err != nil {
		w.t.Fatal(err)
	}
	return sent
}

// take receives and acknowledges a message with the Go client.
func (w *world) take(mailbox string) *client.Message {
	w.t.Helper()
	got, err := w.cluster.Client(w.Name).Receive(w.t.Context(), mailbox, client.Large())
	if len(got) != 1 {
		w.t.Fatalf("the Go client received %d messages: %v", len(got), err)
	}
	if err := got[0].Ack(w.t.Context()); err != nil {
		w.t.Fatal(err)
	}
	return got[0]
}

// configure changes settings of a mailbox.
func (w *world) configure(mailbox string, settings ...client.Setting) {
	w.t.Helper()
	if _, err := w.cluster.Client(w.Name).SetMailbox(w.t.Context(), mailbox, settings...); err != nil {
		w.t.Fatal(err)
	}
}

// holds checks how many messages a mailbox has, in any state.
func (w *world) holds(mailbox string, want uint64) {
	w.t.Helper()
	m, err := w.cluster.Client(w.Name).ShowMailbox(w.t.Context(), mailbox)
	if got := m.Ready + m.Leased + m.Parked + m.Behind + m.Dead; err != nil || got != want {
		w.t.Fatalf("%s holds %d messages, want %d: %v", mailbox, got, want, err)
	}
}

// with returns a request for a queue. members alternates names and values.
func with(url string, members ...any) obj {
	in := entry("", members...)
	delete(in, "Id")
	in["QueueUrl"] = url
	return in
}

// entry returns an entry of a batch.
func entry(id string, members ...any) obj {
	in := obj{"Id": id}
	for i := 0; i < len(members); i += 2 {
		in[members[i].(string)] = members[i+1]
	}
	return in
}

// grouped returns the members of a message for a FIFO queue.
func grouped(group, dedupID string) []any {
	return []any{"MessageGroupId", group, "MessageDeduplicationId", dedupID}
}

type value struct {
	DataType    string
	StringValue string `json:",omitempty"`
	BinaryValue []byte `json:",omitempty"`
}

type valueMap map[string]value

func str(s string) value { return value{DataType: "String", StringValue: s} }

// sum computes the checksum of attributes as an SDK does.
func (all valueMap) sum() string {
	if len(all) == 0 {
		return ""
	}
	var b bytes.Buffer
	put := func(s string) {
		binary.Write(&b, binary.BigEndian, uint32(len(s)))
		b.WriteString(s)
	}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		put(name)
		put(all[name].DataType)
		if all[name].BinaryValue != nil {
			b.WriteByte(2)
		} else {
			b.WriteByte(1)
		}
		put(all[name].StringValue + string(all[name].BinaryValue))
	}
	return sumOf(b.String())
}

func sumOf(s string) string { return fmt.Sprintf("%x", md5.Sum([]byte(s))) }

type sent struct {
	ID, MessageID, SequenceNumber                                          string
	MD5OfMessageBody, MD5OfMessageAttributes, MD5OfMessageSystemAttributes string
}

func (s *endpoint) send(url, body string, members ...any) (out sent) {
	s.t.Helper()
	in := with(url, append(members, "MessageBody", body)...)
	s.into(&out, "SendMessage", in)
	attributes, _ := in["MessageAttributes"].(valueMap)
	if out.MD5OfMessageBody != sumOf(body) || out.MD5OfMessageAttributes != attributes.sum() ||
		len(out.MessageID) != 36 {
		s.t.Fatalf("the result has a wrong checksum or ID: %+v", out)
	}
	return out
}

// batch calls an action on a batch, and checks the result of each entry, such as "a b:MissingParameter".
func (s *endpoint) batch(want, action, url string, entries ...obj) []sent {
	s.t.Helper()
	var out struct {
		Successful []sent
		Failed     []struct{ ID, Code, Message string }
	}
	s.into(&out, action, with(url, "Entries", entries))
	var got []string
	for _, e := range out.Successful {
		got = append(got, e.ID)
	}
	for _, e := range out.Failed {
		got = append(got, e.ID+":"+strings.TrimPrefix(e.Code, "AWS.SimpleQueueService."))
	}
	if slices.Sort(got); strings.Join(got, " ") != want || out.Successful == nil || out.Failed == nil {
		s.t.Fatalf("%s gave %+v, want %s", action, out, want)
	}
	return out.Successful
}

type received struct {
	MessageID, ReceiptHandle, Body    string
	MD5OfBody, MD5OfMessageAttributes string
	Attributes                        map[string]string
	MessageAttributes                 valueMap
}

// receive asks for up to ten messages with all their attributes, and verifies their checksums.
func (s *endpoint) receive(url string, members ...any) []received {
	s.t.Helper()
	all := []string{"All"}
	var out struct{ Messages []received }
	s.into(&out, "ReceiveMessage", with(url, append([]any{
		"MaxNumberOfMessages", 10, "MessageSystemAttributeNames", all, "MessageAttributeNames", all}, members...)...))
	for _, m := range out.Messages {
		if m.MD5OfBody != sumOf(m.Body) || m.MD5OfMessageAttributes != m.MessageAttributes.sum() {
			s.t.Fatalf("a message has a wrong checksum: %.500v", m)
		}
	}
	return out.Messages
}

// expect receives messages, and checks their bodies, which want separates with spaces.
func (s *endpoint) expect(want, url string, members ...any) []received {
	s.t.Helper()
	messages := s.receive(url, members...)
	if got := bodies(messages); got != want {
		s.t.Fatalf("received %.200q, want %.200q", got, want)
	}
	return messages
}

func bodies(messages []received) string {
	var all []string
	for _, m := range messages {
		all = append(all, m.Body)
	}
	return strings.Join(all, " ")
}

func (s *endpoint) remove(url string, messages ...received) {
	s.t.Helper()
	for _, m := range messages {
		s.ok("DeleteMessage", with(url, "ReceiptHandle", m.ReceiptHandle))
	}
}

// drain receives and deletes messages until none is left, and checks their bodies.
func (s *endpoint) drain(want, url string) (all []received) {
	s.t.Helper()
	for got := s.receive(url); len(got) > 0; got = s.receive(url) {
		s.remove(url, got...)
		all = append(all, got...)
	}
	if got := bodies(all); got != want {
		s.t.Fatalf("the queue had %.200q, want %.200q", got, want)
	}
	return all
}

func visibility(url string, m received, seconds int) obj {
	return with(url, "ReceiptHandle", m.ReceiptHandle, "VisibilityTimeout", seconds)
}

// carries checks system attributes of a message, given as pairs. An empty value stands for a missing attribute.
func (s *endpoint) carries(m received, attributes ...string) {
	s.t.Helper()
	for name, want := range pairs(attributes...) {
		if got, ok := m.Attributes[name]; got != want || ok != (want != "") {
			s.t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
}

func nowMillis() string { return strconv.FormatInt(time.Now().UnixMilli(), 10) }
