package clienttest_test

import (
	"bytes"
	"context"
	"io"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
)

func TestBatchByPatternOpensEveryForm(t *testing.T) {
	t.Parallel()
	cluster := clienttest.Start(t)
	b := newBox(t, cluster, "a.one", client.OpensSetting(client.OpensAll))
	newBox(t, cluster, "a.two", client.OpensSetting(client.OpensAll))
	large := bytes.Repeat([]byte("0123456789"), 110_000)
	for range 2 { // the key is forgotten while its first message still waits
		sure(b.sender.SendReader(t.Context(), "a.one", bytes.NewReader(large), client.Key("k"), client.Compress()))
		cluster.Advance(time.Hour)
	}
	sure(b.sender.Fanout(t.Context(), []string{"a.one", "a.two"}, large[:1000], client.Compress()))
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	got := map[string]int{}
	err := b.owner.WorkBatch(ctx, "a.*", func(ctx context.Context, all []*client.Message) error {
		stop() // pieces are still fetched in the grace time
		for _, m := range all {
			r := m.Open(ctx)
			body, err := io.ReadAll(r)
			if r.Close(); err != nil || !bytes.HasPrefix(large, body) {
				t.Errorf("message %d of %s: %v", m.Seq, m.Mailbox, err)
			}
			got[m.Mailbox] += len(body)
		}
		return nil
	}, client.Batch(4, time.Minute), client.Large(), client.Grace(time.Hour))
	if err != nil || got["a.one"] != 2*len(large)+1000 || got["a.two"] != 1000 {
		t.Errorf("%v, %v", got, err)
	}
	if left := sure(b.owner.ShowMailbox(t.Context(), "a.one")); left.Bytes != 0 {
		t.Errorf("%d bytes are left", left.Bytes)
	}
}
