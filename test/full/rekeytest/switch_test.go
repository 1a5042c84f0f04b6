package rekeytest

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/service"
	"github.com/sealmq/sealmq/manage/tree"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/test/harness"
)

var manyMailboxes = flag.Int("mailboxes", 200, "the number of mailboxes in TestSwitchFailsNoSend")

func TestMain(m *testing.M) { Main(m) }

// A switch on real sockets and disks, while a partner and the service send, and while mailboxes come and go.
func TestSwitchFailsNoSend(t *testing.T) {
	s, ctx := NewSite(t, 1, 4), t.Context()
	path := func(name string) string { return filepath.Join(s.IDs, name) }
	start := func(name string) *client.Client {
		return harness.Connect(t, client.FromCredentials(Try(files.ReadFile(path(name))).In(t)))
	}
	o := service.Operator{Client: s.Admin, CA: tree.CADir(s.Dir), Say: t.Logf}
	o.Context = Try(client.LoadContext(path("admin.toml"))).In(t)
	for _, name := range []string{ownFile, partnerFile} {
		spec := service.Spec{Name: name, Owns: []string{name + ".>"}, Sends: []string{"billing.>"}}
		spec.Out.Path = path(name)
		Check(t, o.Add(ctx, spec))
	}
	f := Try(service.Open(path(ownFile))).In(t)
	defer f.Close()
	Check(t, f.PrepareRekey())
	own, partner := start(ownFile), start(partnerFile)
	specs := make([]client.MailboxSpec, *manyMailboxes)
	for i := range specs {
		specs[i].Name = fmt.Sprintf("billing.m%05d", i)
	}
	patient, cancel := context.WithTimeout(ctx, harness.Patience)
	defer cancel()
	Try(own.EnsureMailboxes(patient, specs...)).In(t)
	Try(own.CreateMailbox(ctx, "billing.zz-doomed")).In(t)

	var over atomic.Bool
	var running sync.WaitGroup
	repeat := func(do func() error) {
		running.Go(func() {
			for goOn := true; goOn; time.Sleep(100 * time.Millisecond) {
				goOn = !over.Load()
				if err := do(); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	var mu sync.Mutex
	var longest time.Duration
	sent := map[string]int{}
	for _, sender := range []*client.Client{partner, partner, partner, partner, own} {
		repeat(func() error {
			to, began := specs[rand.N(len(specs))].Name, time.Now()
			_, err := sender.Send(ctx, to, nil) // with the default deadline
			mu.Lock()
			defer mu.Unlock()
			longest = max(longest, time.Since(began))
			if err == nil {
				sent[to]++
			}
			return err
		})
	}
	passing := 0
	repeat(func() error {
		passing++
		_, err := own.CreateMailbox(ctx, fmt.Sprint("billing.passing", passing))
		if passing > 3 {
			err = errors.Join(err, own.DeleteMailbox(ctx, fmt.Sprint("billing.passing", passing-3)))
		}
		return err
	})

	var began, first time.Time
	var done, total int
	f.Transfer.Progress = func(d, of int) {
		if done, total = d, of; d == 1 {
			first = time.Now()
			if err := own.DeleteMailbox(ctx, "billing.zz-doomed"); err != nil {
				t.Error(err)
			}
		}
	}
	began = time.Now()
	moved, err := f.SwitchKey(ctx, client.FromContext(path(ownFile)))
	t.Logf("%d mailboxes in %v, of which %v after the first transfer", len(moved), time.Since(began), time.Since(first))
	over.Store(true)
	running.Wait()
	Check(t, err)
	t.Logf("sends to %d mailboxes; the longest took %v", len(sent), longest)
	if done != total || total <= len(specs) {
		t.Errorf("the progress has ended at %d of %d", done, total)
	}
	final := start(ownFile)
	for name, n := range sent {
		if got := Try(final.Receive(ctx, name, client.Max(1000))).In(t); len(got) != n {
			t.Errorf("%s: %d of %d messages have opened", name, len(got), n)
		}
	}
}
