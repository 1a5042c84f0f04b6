package clustertest

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/test/harness"
)

// site is a cluster that makes backups, with an operator and a service that may do everything with mailboxes.
type site struct {
	*cluster
	t            *testing.T
	admin, owner *client.Client
	ids, offsite string // directories
	key          *backup.Key
	signer       backup.Signer
	// onPut, if set, is called before a node writes to the destination.
	onPut *atomic.Pointer[func(ctx context.Context, node, name string) error]
}

const siteOwner = "owner-of-all"

// got is the result of a call that has to work.
type got[T any] struct {
	value T
	err   error
}

func try[T any](value T, err error) got[T] { return got[T]{value, err} }

func (g got[T]) in(t *testing.T) T {
	t.Helper()
	check(t, g.err)
	return g.value
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

type watchedStore struct {
	destination.Store
	site *site
	node string
}

func (w watchedStore) Put(ctx context.Context, name string, data []byte, lock time.Time) error {
	if f := w.site.onPut.Load(); f != nil {
		if err := (*f)(ctx, w.node, name); err != nil {
			return err
		}
	}
	return w.Store.Put(ctx, name, data, lock)
}

func newSite(t *testing.T, nodes, groups int, changes ...func(*broker.Options)) *site {
	s := &site{t: t, ids: tempDir(t), offsite: tempDir(t)}
	s.onPut = new(atomic.Pointer[func(context.Context, string, string) error])
	s.cluster = startCluster(t, nodes, groups, func(o *broker.Options) {
		o.Testing.Destination = func(to destination.Store) destination.Store {
			return watchedStore{to, s,
				o.Node}
		}
		for _, change := range changes {
			change(o)
		}
	})
	s.admin, s.owner = s.connect("admin", local.Operator), s.connect(siteOwner, local.Service)
	spec := client.GrantSpec{Subject: siteOwner, Actions: "manage,send", Resource: ">"}
	_, _, err := s.admin.EnsureGrant(t.Context(), spec)
	check(t, err)
	var recipients []string
	for range 2 {
		file, recipient, err := backup.NewKey()
		check(t, err)
		s.key, recipients = try(backup.ParseKey(strings.Split(string(file), "\n")[1])).in(t),
			append(recipients, recipient)
	}
	s.signer = try(backup.ParseSigner(try(s.admin.InitBackups(t.Context(), s.offsite, recipients)).in(t).Signer)).in(t)
	return s
}

// connect connects an identity with a new certificate.
func (s *site) connect(name string, role local.Role) *client.Client {
	t, dir := s.t, filepath.Join(s.ids, name)
	if files.Mkdir(dir, 0o700) == nil {
		check(t, client.WriteIdentity(filepath.Join(dir, "identity.key"), try(envelope.NewIdentity(name)).in(t)))
	}
	check(t, errors.Join(files.RemoveAll(dir+"/client.key"), files.RemoveAll(dir+"/client.crt")))
	check(t, local.Issue(local.CADir(s.dir), dir, name, role, 0))
	file := client.Context{
		Name: "site", Cluster: hex.EncodeToString(s.id[:]), CA: filepath.Join(local.CADir(s.dir), "client.crt"),
		Identity: dir, Nodes: map[string]string{},
	}
	for name, o := range s.nodes {
		file.Nodes[name] = o.Client.Address
	}
	check(t, file.Save(dir+".toml"))
	return harness.Connect(t, client.FromContext(dir+".toml"))
}

func (s *site) create(names ...string) {
	for _, name := range names {
		try(s.owner.CreateMailbox(s.t.Context(), name)).in(s.t)
	}
}

// send sends the numbers in [from, to), padded to a size.
func (s *site) send(mailbox string, from, to, size int, options ...client.SendOption) {
	sender := s.owner.Sender(mailbox, client.InFlight(1))
	var all []*client.Pending
	for n := from; n < to; n++ {
		all = append(all, sender.Send(s.t.Context(), fmt.Appendf(nil, "%-*d", size, n), options...))
	}
	for _, p := range all {
		try(p.Wait(s.t.Context())).in(s.t)
	}
}

// lease receives so many messages.
func (s *site) lease(mailbox string, n int) (all []*client.Message) {
	s.t.Helper()
	for len(all) < n {
		some := try(s.owner.Receive(s.t.Context(), mailbox, client.Max(n-len(all)), client.Lease(time.Hour),
			client.Wait(10*time.Second))).in(s.t)
		if all = append(all, some...); len(some) == 0 {
			s.t.Fatalf("%d messages came, not %d", len(all), n)
		}
	}
	return all
}

func (s *site) consume(mailbox string, n int) {
	for _, err := range s.owner.AckAll(s.t.Context(), s.lease(mailbox, n)...) {
		check(s.t, err)
	}
}

// has fails the test unless exactly the numbers in [from, to) are ready.
func (s *site) has(mailbox string, from, to int) {
	s.t.Helper()
	if ready := try(s.owner.ShowMailbox(s.t.Context(), mailbox)).in(s.t).Ready; int(ready) != to-from {
		s.t.Fatalf("%d are ready, not %d", ready, to-from)
	}
	for i, m := range s.lease(mailbox, to-from) {
		if strings.TrimSpace(string(m.Body)) != fmt.Sprint(from+i) {
			s.t.Fatalf("%.10q came in the place of %d", m.Body, from+i)
		}
	}
}

func (s *site) backUp() client.Backup {
	s.t.Helper()
	return try(s.admin.CreateBackup(s.t.Context(), client.BackupOptions{})).in(s.t).Newest
}

// stalled begins a backup, and returns when a node has taken its rows and has read nothing else. goOn lets that node
// go on, and waits for the backup. Later runs do not stall.
func (s *site) stalled() (runner string, goOn func() error) {
	at, free, ended := make(chan string), make(chan struct{}), make(chan error, 1)
	stall := func(ctx context.Context, node, name string) error {
		if strings.Contains(name, "/ring-") && s.onPut.Swap(nil) != nil {
			at <- node
			select {
			case <-free:
			case <-ctx.Done():
			}
		}
		return ctx.Err()
	}
	s.onPut.Store(&stall)
	go func() { ended <- try(s.admin.CreateBackup(s.t.Context(), client.BackupOptions{})).err }()
	select {
	case runner = <-at:
	case err := <-ended:
		s.t.Fatal(err)
	}
	return runner, func() error { close(free); return <-ended }
}

// newest opens the newest backup.
func (s *site) newest() node.Restoration {
	t, ctx := s.t, s.t.Context()
	store := try(destination.Open(s.offsite)).in(t)
	t.Cleanup(func() { store.Close() })
	series := try(backup.Find(ctx, store, s.signer)).in(t)
	b := try(series.Open(ctx, try(series.Backup(ctx, 0, backup.Head{})).in(t), []*backup.Key{s.key})).in(t)
	return node.Restoration{Backup: b, Ledger: try(b.Ledger(ctx, backup.Head{})).in(t)}
}

func (s *site) restoreOptions(nodes int) local.RestoreOptions {
	return local.RestoreOptions{
		Options: local.Options{Dir: tempDir(s.t), Nodes: nodes}, From: s.newest(), CA: local.CADir(s.dir),
	}
}

// restore makes another site, and starts none of its nodes.
func (s *site) restore(o local.RestoreOptions) (*site, *node.Restored) {
	tree, result, err := local.Restore(s.t.Context(), o)
	check(s.t, err)
	next := *s
	next.cluster = try(adopt(tree, nil)).in(s.t)
	s.t.Cleanup(func() { next.kill() })
	return &next, result
}

// open starts nodes of a restored site, and lets clients in.
func (s *site) open(nodes ...string) {
	check(s.t, s.start(nodes...))
	s.admin = s.connect("admin", local.Operator)
	eventually(s.t, "a majority", func() bool { return try(s.admin.OpenRestored(s.t.Context())).err == nil })
	s.owner = s.connect(siteOwner, local.Service)
}

// lose ends the site, and returns one that is restored into one node.
func (s *site) lose() (*site, *node.Restored) {
	s.kill()
	next, result := s.restore(s.restoreOptions(1))
	next.open("n1")
	return next, result
}
