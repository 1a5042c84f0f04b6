package clienttest_test

import (
	"io/fs"
	"path/filepath"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
)

func TestThreeNodes(t *testing.T) {
	t.Parallel()
	cluster := clienttest.StartWith(t, clienttest.Options{Nodes: 3, NoGrants: true})
	_, err := cluster.Client("billing").CreateMailbox(t.Context(), "jobs")
	wantCode(t, err, client.CodePermissionDenied)
	cluster.Grant("billing", "manage", "jobs")
	b := newBox(t, cluster, "jobs")
	wantCode(t, b.try(), client.CodePermissionDenied)
	cluster.Grant("shop", "send", "jobs")

	for range 2 {
		b.send(client.After(day))
		if killed := cluster.Failover(); cluster.Leader() == killed {
			t.Fatalf("%s still leads", killed)
		}
		cluster.Advance(day)
		if err := b.receive(1, client.Lease(time.Hour))[0].Ack(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	cluster.Revive()
	cluster.RemoveGrants("shop")
	wantCode(t, b.try(), client.CodePermissionDenied)

	var size int64
	filepath.WalkDir(filepath.Dir(cluster.Context), func(_ string, d fs.DirEntry, _ error) error {
		if info, err := d.Info(); err == nil {
			size += info.Size()
		}
		return nil
	})
	if t.Logf("three nodes take %d KiB", size>>10); size > 16<<20 {
		t.Error("that is more than 16 MiB")
	}
}
