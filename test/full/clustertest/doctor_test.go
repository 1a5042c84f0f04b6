package clustertest

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/doctor"
	"github.com/sealmq/sealmq/manage/tree"
	"github.com/sealmq/sealmq/raftlog/journal"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/test/harness"
	"github.com/sealmq/sealmq/wire"
)

func TestDoctorOddNode(t *testing.T) { Simulate(t, testDoctorOddNode) }

func testDoctorOddNode(t *testing.T) {
	p := NewPatient(t, 3, func(o *broker.Options) {
		if o.Zone = "west"; o.Node == "n3" {
			o.Zone, o.Version, o.JournalGrace = "", "next", time.Hour
			o.Testing.Wall = func() time.Time { return time.Now().Add(150 * time.Minute) }
		}
	})
	p.Finds(`settings_differ journal.grace: "1h0m0s on n3; 10m0s on n1, n2"`, "versions_differ .*next .* on n3",
		"clock_wrong n3.*2 h ahead", "zone_holds_quorum west.*n1, n2", "zone_missing n3")
	Eventually(t, "n1 to notice", func() bool { return p.Node("n1").Metric("sealmq_peers_differing", "") == 1 })
	if n := strings.Count(p.Logs.String(), "at=n1 node=n3 keys=journal.grace\n"); n != 1 {
		t.Errorf("the log of n1 names node and key %d times", n)
	}
	_, _, err := admin.New(p.Admin).Block(t.Context(), "eve")
	Check(t, err)
	p.Finds("principal_blocked eve.*operator/admin")

}

func TestDoctorCertificates(t *testing.T) { Simulate(t, testDoctorCertificates) }

func testDoctorCertificates(t *testing.T) {
	p := NewPatient(t, 2, func(*broker.Options) {})
	ca, o := tree.CADir(p.Dir), p.Nodes["n2"]
	host := "former.example.com"
	issue := func(kind pki.Kind, to broker.TLSFiles, life time.Duration) {
		leaf := Try(Try(pki.LoadAuthority(ca, kind)).In(t).IssueNode("n2", []string{host}, life)).In(t)
		Write(t, to.Cert, leaf.CertPEM)
		Write(t, to.Key, leaf.KeyPEM)
		Check(t, p.Node("n2").Reload())
	}
	issue(pki.Operator, o.Operator.TLS, 0)
	host = p.Host("n2")
	p.Finds("certificate_wrong_host n2.*sealmq renew n2 --host " + host)
	issue(pki.Operator, o.Operator.TLS, 2*time.Minute)
	issue(pki.Peer, o.Peer.TLS, time.Second)
	p.Finds("even_nodes", "certificate_ends_soon n2.*operator.*sealmq renew", "certificate_ended n2.*peer.*--offline")

	// The successor of an authority signs before n1 has heard of it.
	Check(t, Try(pki.CreateSuccessor(ca, pki.Peer, Try(pki.GenerateKey()).In(t))).In(t).Save())
	Check(t, pki.Succeed(ca, pki.Peer))
	Write(t, o.Peer.TLS.CA, Try(files.ReadFile(pki.CertFile(ca, pki.Peer))).In(t))
	issue(pki.Peer, o.Peer.TLS, 0)
	p.Finds("authority_succession peer.*trusted by n2 and used by n2", "authority_not_trusted n1.*peer-ca.crt")

	issue(pki.Client, o.Client.TLS, time.Second)
	Eventually(t, "the certificate to end", func() bool { return !p.Node("n2").Ready() })
	p.Admin = p.Connect("admin", pki.Human)
	p.Finds("node_hidden n2.*connected to n1.*expired")
}

func TestDoctorFillingDisk(t *testing.T) { Simulate(t, testDoctorFillingDisk) }

func testDoctorFillingDisk(t *testing.T) {
	p := NewPatient(t, 1, func(o *broker.Options) {
		var free atomic.Int64
		free.Store(1 << 40)
		o.Testing.TrendEvery = 250 * time.Millisecond
		o.Testing.DiskBytes = func(string) (int64, int64, error) { return 2 << 40, free.Add(-4 << 30), nil }
	})
	p.Finds(`disk_filling n1.* a day .*full in \d.* -> .*sealmq capacity`)
}

// slowDisk is a disk whose fsyncs take nearly a second while slow is set.
type slowDisk struct {
	journal.FS
	slow *atomic.Bool
}

type slowFile struct {
	journal.File
	slow *atomic.Bool
}

func (d slowDisk) OpenWrite(name string) (journal.File, error) {
	f, err := d.FS.OpenWrite(name)
	return slowFile{f, d.slow}, err
}

func (f slowFile) SyncData() error {
	if f.slow.Load() {
		time.Sleep(850 * time.Millisecond)
	}
	return f.File.SyncData()
}

func TestDoctorSlowDiskAndHighMemory(t *testing.T) { Simulate(t, testDoctorSlowDiskAndHighMemory) }

func testDoctorSlowDiskAndHighMemory(t *testing.T) {
	var slow atomic.Bool
	s := NewSite(t, 1, 1, func(o *broker.Options) {
		o.MemoryBytes = 32 << 20
		o.JournalFS = func(disk journal.FS) journal.FS { return slowDisk{disk, &slow} }
	})
	s.Create("box")
	for i := range 104 {
		slow.Store(i >= 100)
		s.Send("box", i, i+1, 1)
	}
	slow.Store(false)
	s.Finds("disk_slow n1.*1 in 100 fsyncs.*journalctl -k")

	leak := make([]byte, 352<<20) // the node is in this process
	s.Finds("memory_high n1.*should need at most 33.*systemctl restart")
	runtime.KeepAlive(leak)
}

// A node answers and applies nothing, so the others keep their journals for it.
func TestDoctorNodeThatIsStuck(t *testing.T) { Simulate(t, testDoctorNodeThatIsStuck) }

func testDoctorNodeThatIsStuck(t *testing.T) {
	var stuck atomic.Value
	held, goOn := context.WithCancel(t.Context())
	defer goOn()
	s := NewSite(t, 3, 1, WithSmallJournal, func(o *broker.Options) {
		node := o.Node
		o.Testing.PointPatience = 3 * time.Second
		o.Testing.AtPoint = func(group uint16) {
			if group == 1 && stuck.Load() == node {
				<-held.Done()
			}
		}
	})
	s.Create("box")
	leader, node := s.LeaderOf(t, 1), s.Others(t)[0]
	stuck.Store(node)
	s.BackUp()
	s.Send("box", 0, 100, 40_000)
	s.Consume("box", 100)
	s.Finds("journal_large " + leader + ".*lagging node still needs")
	for i := range 10_001 { // an entry each
		s.Send("box", i, i+1, 1)
	}
	if got := s.Finds("node_behind " + node + ".*of group 1.*do not stop another node"); got.Health == admin.HealthOK {
		t.Error("the cluster is OK")
	}
}

// What `capacity` says of messages and mailboxes is within a quarter of what a node writes and keeps for them.
func TestCostsOfCapacity(t *testing.T) { Simulate(t, testCostsOfCapacity) }

func testCostsOfCapacity(t *testing.T) {
	p := NewPatient(t, 1, func(*broker.Options) {})
	p.Grant(t, SiteOwner, wire.ActionManage, ">")
	p.Owner = p.Connect(SiteOwner, pki.Service)
	b := p.Node("n1")
	near := func(what string, said int64, times int, size func() float64, do func()) {
		b.FlushStores(t)
		before := size()
		do()
		b.FlushStores(t)
		took := (size() - before) / float64(times)
		if t.Logf("%s takes %.0f bytes", what, took); took < 0.75*float64(said) || took > 1.25*float64(said) {
			t.Errorf("capacity says %d", said)
		}
	}
	stores := func() float64 { return b.Metric("sealmq_state_bytes", "") + b.Metric("sealmq_keys_bytes", "") }
	near("a mailbox", doctor.MailboxBytes, 30, stores, func() {
		for i := range 30 {
			p.Create(fmt.Sprint("box", i))
		}
	})
	for _, size := range []int{100, 1024} {
		near(fmt.Sprint("a message of ", size), doctor.MessageBytes(int64(size)), 10_000,
			func() float64 { return float64(b.WrittenBytes()) }, func() { p.Send("box0", 0, 10_000, size) })
	}
}

// hungDisk is a disk whose fsyncs do not return while its barrier is closed.
type hungDisk struct {
	journal.FS
	hang *Barrier
}

type hungFile struct {
	journal.File
	hang *Barrier
}

func (d hungDisk) OpenWrite(name string) (journal.File, error) {
	f, err := d.FS.OpenWrite(name)
	return hungFile{f, d.hang}, err
}

func (f hungFile) SyncData() error {
	f.hang.Pass()
	return f.File.SyncData()
}

// A node whose disk hangs still answers everybody, and stores nothing.
func TestDoctorDiskThatHangs(t *testing.T) { Simulate(t, testDoctorDiskThatHangs) }

func testDoctorDiskThatHangs(t *testing.T) {
	hang := map[string]*Barrier{"n1": {}, "n2": {}, "n3": {}}
	p := NewPatient(t, 3, func(o *broker.Options) {
		own := hang[o.Node]
		o.JournalFS = func(disk journal.FS) journal.FS { return hungDisk{disk, own} }
	})
	Check(t, harness.Grant(t.Context(), p.Admin, p.Dir, SiteOwner, "manage,send", ">"))
	p.Owner = p.Connect(SiteOwner, pki.Service)
	p.Create("box")
	p.Finds(NothingFound)
	hung := p.Others(t)[0]
	func() {
		defer hang[hung].Shut()()
		p.Send("box", 0, 1, 1)
		if s := p.Finds("disk_stalled "+hung, "no_node_to_spare"); s.Health != admin.HealthDegraded {
			t.Errorf("the cluster is %s", s.Health)
		}
		p.Probes(hung, "/readyz?for=connections", 503, "disk")
		other := slices.DeleteFunc([]string{"n1", "n2", "n3"}, func(n string) bool { return n == hung })[0]
		Eventually(t, "a restart to be refused", func() bool {
			_, err := admin.New(p.Admin).CheckNode(t.Context(), other)
			return err != nil && strings.Contains(err.Error(), "the disk of node "+hung+" is stalled")
		})
	}()
	p.Finds(NothingFound)
}

// A node that was forced out is no member any more, but it votes until each of its groups has replaced it.
func TestForcedNodeCountsWhileItVotes(t *testing.T) { Simulate(t, testForcedNodeCountsWhileItVotes) }

func testForcedNodeCountsWhileItVotes(t *testing.T) {
	f, ctx := newSpreadFleet(t, 6, 4), t.Context()
	l := f.layout()
	inControl := func(node string) bool { return slices.Contains(l.Groups[0].Voters, node) }
	group := slices.IndexFunc(l.Groups, func(g admin.LayoutGroup) bool {
		return !inControl(g.Voters[0]) || !inControl(g.Voters[1])
	})
	dead, forced := l.Groups[group].Voters[0], l.Groups[group].Voters[1]
	f.crash(dead, forced)
	Eventually(t, "the node to count as dead", func() bool { return f.ops.ForceOutNode(ctx, forced) == nil })
	f.launch(forced)
	for led, began := 0, time.Now(); led < 100; time.Sleep(20 * time.Millisecond) {
		s := Try(f.ops.Status(ctx)).In(t)
		leaderless := func(g admin.GroupStatus) bool { return g.Leader == "" || g.Leader == dead }
		if !slices.ContainsFunc(s.Groups, leaderless) {
			if led++; s.Health == admin.HealthNoQuorum && led > 5 {
				t.Fatalf("all groups have a leader, and the status is %+v", s)
			}
		} else if time.Since(began) > Patience {
			t.Fatal("the group has not elected a leader")
		}
	}
}
