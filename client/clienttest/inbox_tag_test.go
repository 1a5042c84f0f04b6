package clienttest_test

import (
	"bytes"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
)

func TestInboxTagFollowsOnlyTheKeyAndTheBody(t *testing.T) {
	t.Parallel()
	ctx, cluster := t.Context(), clienttest.Start(t)
	b := newBox(t, cluster, "a", client.OpensSetting(client.OpensAll))
	newBox(t, cluster, "b", client.OpensSetting(client.OpensAll))
	newBox(t, cluster, "plain.a")
	key, small, large := client.Key("k"), bytes.Repeat([]byte("0123"), 1<<18), make([]byte, 1<<20+1)
	// readTag returns the tag of the newest message, and lets the cluster forget its key.
	readTag := func(mailbox string) string {
		m := sure(b.owner.Receive(ctx, mailbox, client.Large(), client.Wait(time.Minute)))[0]
		if err := m.Nack(ctx, client.Final()); err != nil {
			t.Fatal(err)
		}
		cluster.Advance(time.Hour)
		return m.InboxTag()
	}
	send := func(mailbox string, body []byte, opts ...client.SendOption) string {
		sure(b.sender.SendReader(ctx, mailbox, bytes.NewReader(body), opts...))
		return readTag(mailbox)
	}
	first, firstLarge := send("a", small, key), send("a", large, key)
	if len(first) != 32 || len(firstLarge) != 32 || first == firstLarge {
		t.Fatalf("the tags are %q and %q", first, firstLarge)
	}
	if send("a", small, key, client.Compress(), client.Header("a", "b")) != first ||
		send("a", large, key, client.Compress()) != firstLarge {
		t.Error("a repeat has another tag")
	}
	if r := sure(b.sender.Fanout(ctx, []string{"a", "b", "plain.a"}, small, key)); !r[0].Shared || r[2].Shared {
		t.Fatalf("the results are %+v", r)
	}
	if shared, copied := readTag("a"), readTag("plain.a"); shared != first || copied != send("plain.a", small, key) {
		t.Errorf("a shared body has the tag %q, and a copy %q", shared, copied)
	}
	small[0]++
	large[0]++
	if send("a", small, key) == first || send("a", large, key) == firstLarge {
		t.Error("another body has the same tag")
	}
	for name, opts := range map[string][]client.SendOption{
		"no key": nil, "a token": {client.InboxToken([16]byte{1})}, "BodyMayDiffer": {key, client.BodyMayDiffer()},
	} {
		if tag := send("a", nil, opts...); tag != "" {
			t.Errorf("with %s, the tag is %q", name, tag)
		}
	}
	_, err := b.sender.Send(ctx, "a", nil, client.BodyMayDiffer())
	wantCode(t, err, client.CodeBadRequest)
}
