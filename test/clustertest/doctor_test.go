package clustertest

import (
	"context"
	"fmt"
	"io"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/doctor"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/raftlog/journal"
	"github.com/sealmq/sealmq/test/testkit"
	"github.com/sealmq/sealmq/wire"
)

// This line does not compile if the doctor believes in another limit than the machine has.
var _ = [1]struct{}{}[doctor.LeasedMost-machine.MaxInFlight]

// patient is a cluster with disks of 64 GiB, of which a test can fill that of n1.
type patient struct {
	*site
	taken atomic.Int64
}

func newPatient(t *testing.T, nodes int, change func(*broker.Options)) *patient {
	p := &patient{site: &site{t: t, ids: tempDir(t)}}
	p.cluster = startCluster(t, nodes, 1, func(o *broker.Options) {
		withOperatorListener(o)
		o.Testing.DiskBytes = func(string) (total, free int64, err error) {
			if free = 32 << 30; o.Node == "n1" {
				free -= p.taken.Load()
			}
			return 64 << 30, free, nil
		}
		change(o)
	})
	p.admin = p.connect("admin", local.Operator)
	return p
}

// finds waits until the findings, each as "id subject: evidence -> next", match all patterns.
func (s *site) finds(patterns ...string) *client.Status {
	s.t.Helper()
	for until := time.Now().Add(patience); ; time.Sleep(500 * time.Millisecond) {
		facts, text, all := doctor.NewFacts(), "", true
		facts.AskCluster(s.t.Context(), s.admin)
		for _, f := range doctor.Diagnose(facts) {
			usual := f.ID == "memory_high" || f.ID == "disk_slow" || f.ID == "no_backups" // tests share the machine
			exact := patterns[0] == nothingFound || patterns[0] == onlyNoKit
			if usual = usual || f.ID == "no_schedule"; !usual || !exact {
				text += fmt.Sprintf("%s %s: %q -> %s\n", f.ID, f.Subject, f.Evidence, f.Next)
			}
		}
		for _, pattern := range patterns {
			all = all && regexp.MustCompile(pattern).MatchString(text)
		}
		if all {
			return facts.Status
		}
		if time.Now().After(until) {
			s.t.Fatalf("waited for %q, and found:\n%s", patterns, text)
		}
	}
}

const nothingFound = "^$"

// probes waits until the operator listener of a node answers with a status and a text.
func (p *patient) probes(node, path string, status int, text string) {
	p.t.Helper()
	web := webClient(p.tlsConfig(p.certificate(p.t, "operator/admin")))
	defer web.CloseIdleConnections()
	eventually(p.t, path+" to say "+text, func() bool {
		response := try(web.Get("https://" + p.node(node).OperatorAddress().String() + path)).in(p.t)
		defer response.Body.Close()
		return strings.Contains(string(try(io.ReadAll(response.Body)).in(p.t)), text) && response.StatusCode == status
	})
}

func TestDoctorFullDiskAndLostNodes(t *testing.T) { simulate(t, testDoctorFullDiskAndLostNodes) }

func testDoctorFullDiskAndLostNodes(t *testing.T) {
	p := newPatient(t, 3, func(o *broker.Options) { o.Zone = "zone-" + o.Node })
	if s := p.finds(nothingFound); fmt.Sprint(s.Zones()[1]) != "{zone-n2 [n2] true}" {
		t.Errorf("zones: %v", s.Zones())
	}
	p.taken.Store(32 << 30)
	p.finds("disk_full n1.*--sort bytes", "reserve_spent n1")
	p.probes("n2", "/readyz", 503, "nearly full")
	p.probes("n2", "/readyz?for=connections", 200, "ok")
	p.probes("n2", "/readyz?for=typo", 400, "for=connections")
	check(t, p.stop("n1"))
	check(t, p.start("n1")) // on the full disk
	eventually(t, "the status full", func() bool { return p.finds("disk_full n1").Health == client.HealthFull })
	p.taken.Store(0)
	p.finds(nothingFound)
	p.probes("n2", "/readyz", 200, "ok")

	p.kill("n3")
	if s := p.finds("node_down n3.*last had contact", "no_node_to_spare"); !s.Stores() || s.Zones()[0].CanLose {
		t.Errorf("with two nodes: %s, %v", s.Health, s.Zones())
	}
	p.kill("n2")
	p.finds("no_quorum .*missing: n2, n3.*systemctl start", "not_checked mailboxes")
	p.probes("n1", "/readyz?for=connections", 503, "no known leader")
	p.probes("n1", "/metrics", 200, `sealmq_peers_missing{node="n1"} 2`)
	p.finds("scraper_is_operator n1")
}

func TestDoctorOddNode(t *testing.T) { simulate(t, testDoctorOddNode) }

func testDoctorOddNode(t *testing.T) {
	testkit.NotUnderRace(t)
	p := newPatient(t, 3, func(o *broker.Options) {
		o.Testing.Level = 3 // Later levels dial the address in the layout too, and do not compare the members.
		if o.Zone = "west"; o.Node == "n3" {
			o.Zone, o.Version, o.JournalGrace = "", "next", time.Hour
			o.Testing.Wall = func() time.Time { return time.Now().Add(150 * time.Minute) }
		}
	})
	p.finds(`settings_differ journal.grace: "1h0m0s on n3; 10m0s on n1, n2"`, "versions_differ .*next .* on n3",
		"clock_wrong n3.*2 h ahead", "zone_holds_quorum west.*n1, n2", "zone_missing n3")
	eventually(t, "n1 to notice", func() bool { return p.node("n1").Metric("sealmq_peers_differing", "") == 1 })
	if n := strings.Count(p.logs.String(), "at=n1 node=n3 keys=journal.grace\n"); n != 1 {
		t.Errorf("the log of n1 names node and key %d times", n)
	}
	_, _, err := p.admin.Block(t.Context(), "eve")
	check(t, err)
	p.finds("principal_blocked eve.*operator/admin")

	// n3 comes back with the wrong port of n1.
	check(t, p.stop("n3"))
	o := p.nodes["n3"]
	o.Members = append([]broker.Member(nil), o.Members...)
	o.Members[0].Peer = p.node("n1").OperatorAddress().String()
	defer try(broker.Open(t.Context(), o)).in(t).Close()
	s := p.finds(`settings_differ cluster.members: "n1=[^,]* on n3; n1=`, "link_down n3.*to n1")
	if s.Health == client.HealthOK || s.CanLose != 0 {
		t.Errorf("without a link, the cluster is %s and can lose %d", s.Health, s.CanLose)
	}
}

func TestDoctorCertificates(t *testing.T) { simulate(t, testDoctorCertificates) }

func testDoctorCertificates(t *testing.T) {
	testkit.NotUnderRace(t)
	p := newPatient(t, 2, func(*broker.Options) {})
	ca, o := local.CADir(p.dir), p.nodes["n2"]
	host := "former.example.com"
	issue := func(kind pki.Kind, to broker.TLSFiles, life time.Duration) {
		leaf := try(try(pki.LoadAuthority(ca, kind)).in(t).IssueNode("n2", []string{host}, life)).in(t)
		write(t, to.Cert, leaf.CertPEM)
		write(t, to.Key, leaf.KeyPEM)
		check(t, p.node("n2").Reload())
	}
	issue(pki.Operator, o.Operator.TLS, 0)
	host = p.host("n2")
	p.finds("certificate_wrong_host n2.*sealmq renew n2 --host " + host)
	issue(pki.Operator, o.Operator.TLS, 2*time.Minute)
	issue(pki.Peer, o.Peer.TLS, time.Second)
	p.finds("even_nodes", "certificate_ends_soon n2.*operator.*sealmq renew", "certificate_ended n2.*peer.*--offline")

	// The successor of an authority signs before n1 has heard of it.
	check(t, pki.AddSuccessor(ca, pki.Peer))
	check(t, pki.Succeed(ca, pki.Peer))
	write(t, o.Peer.TLS.CA, try(files.ReadFile(pki.CertFile(ca, pki.Peer))).in(t))
	issue(pki.Peer, o.Peer.TLS, 0)
	p.finds("authority_succession peer.*trusted by n2 and used by n2", "authority_not_trusted n1.*peer-ca.crt")

	issue(pki.Client, o.Client.TLS, time.Second)
	eventually(t, "the certificate to end", func() bool { return !p.node("n2").Ready() })
	p.admin = p.connect("admin", local.Operator)
	p.finds("node_hidden n2.*connected to n1.*expired")
}

func TestDoctorFillingDisk(t *testing.T) { simulate(t, testDoctorFillingDisk) }

func testDoctorFillingDisk(t *testing.T) {
	testkit.NotUnderRace(t)
	p := newPatient(t, 1, func(o *broker.Options) {
		var free atomic.Int64
		free.Store(1 << 40)
		o.Testing.TrendEvery = 250 * time.Millisecond
		o.Testing.DiskBytes = func(string) (int64, int64, error) { return 2 << 40, free.Add(-4 << 30), nil }
	})
	p.finds(`disk_filling n1.* a day .*full in \d.* -> sealmq capacity`)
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

func TestDoctorSlowDiskAndHighMemory(t *testing.T) { simulate(t, testDoctorSlowDiskAndHighMemory) }

func testDoctorSlowDiskAndHighMemory(t *testing.T) {
	testkit.NotUnderRace(t)
	var slow atomic.Bool
	s := newSite(t, 1, 1, func(o *broker.Options) {
		o.MemoryBytes = 32 << 20
		o.JournalFS = func(disk journal.FS) journal.FS { return slowDisk{disk, &slow} }
	})
	s.create("box")
	for i := range 104 {
		slow.Store(i >= 100)
		s.send("box", i, i+1, 1)
	}
	slow.Store(false)
	s.finds("disk_slow n1.*1 in 100 fsyncs.*journalctl -k")

	leak := make([]byte, 224<<20) // the node is in this process
	s.finds("memory_high n1.*should need at most 23.*systemctl restart")
	runtime.KeepAlive(leak)
}

// A node answers and applies nothing, so the others keep their journals for it.
func TestDoctorNodeThatIsStuck(t *testing.T) { simulate(t, testDoctorNodeThatIsStuck) }

func testDoctorNodeThatIsStuck(t *testing.T) {
	testkit.NotUnderRace(t)
	testkit.NotWhenShort(t)
	var stuck atomic.Value
	held, goOn := context.WithCancel(t.Context())
	defer goOn()
	s := newSite(t, 3, 1, withSmallJournal, func(o *broker.Options) {
		node := o.Node
		o.Testing.PointPatience = 3 * time.Second
		o.Testing.AtPoint = func(group uint16) {
			if group == 1 && stuck.Load() == node {
				<-held.Done()
			}
		}
	})
	s.create("box")
	leader, node := s.leaderOf(t, 1), s.others(t)[0]
	stuck.Store(node)
	s.backUp()
	s.send("box", 0, 100, 40_000)
	s.consume("box", 100)
	s.finds("journal_large " + leader + ".*lagging node still needs")
	for i := range 10_001 { // an entry each
		s.send("box", i, i+1, 1)
	}
	if got := s.finds("node_behind " + node + ".*of group 1.*do not stop another node"); got.Health == client.HealthOK {
		t.Error("the cluster is OK")
	}
}

// What `capacity` says of messages and mailboxes is within a quarter of what a node writes and keeps for them.
func TestCostsOfCapacity(t *testing.T) { simulate(t, testCostsOfCapacity) }

func testCostsOfCapacity(t *testing.T) {
	testkit.NotUnderRace(t)
	p := newPatient(t, 1, func(*broker.Options) {})
	p.grant(t, siteOwner, wire.ActionManage, ">")
	p.owner = p.connect(siteOwner, local.Service)
	b := p.node("n1")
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
			p.create(fmt.Sprint("box", i))
		}
	})
	for _, size := range []int{100, 1024} {
		near(fmt.Sprint("a message of ", size), doctor.MessageBytes(int64(size)), 10_000,
			func() float64 { return float64(b.WrittenBytes()) }, func() { p.send("box0", 0, 10_000, size) })
	}
}

// hungDisk is a disk whose fsyncs do not return while its barrier is closed.
type hungDisk struct {
	journal.FS
	hang *barrier
}

type hungFile struct {
	journal.File
	hang *barrier
}

func (d hungDisk) OpenWrite(name string) (journal.File, error) {
	f, err := d.FS.OpenWrite(name)
	return hungFile{f, d.hang}, err
}

func (f hungFile) SyncData() error {
	f.hang.pass()
	return f.File.SyncData()
}

// A node whose disk hangs still answers everybody, and stores nothing.
func TestDoctorDiskThatHangs(t *testing.T) { simulate(t, testDoctorDiskThatHangs) }

func testDoctorDiskThatHangs(t *testing.T) {
	testkit.NotUnderRace(t)
	hang := map[string]*barrier{"n1": {}, "n2": {}, "n3": {}}
	p := newPatient(t, 3, func(o *broker.Options) {
		own := hang[o.Node]
		o.JournalFS = func(disk journal.FS) journal.FS { return hungDisk{disk, own} }
	})
	p.grant(t, siteOwner, wire.ActionManage, ">")
	p.owner = p.connect(siteOwner, local.Service)
	p.create("box")
	p.finds(nothingFound)
	hung := p.others(t)[0]
	func() {
		defer hang[hung].close()()
		p.send("box", 0, 1, 1)
		if s := p.finds("disk_stalled "+hung, "no_node_to_spare"); s.Health != client.HealthDegraded {
			t.Errorf("the cluster is %s", s.Health)
		}
		p.probes(hung, "/readyz?for=connections", 503, "disk")
		other := slices.DeleteFunc([]string{"n1", "n2", "n3"}, func(n string) bool { return n == hung })[0]
		eventually(t, "a restart to be refused", func() bool {
			_, err := p.admin.CheckNode(t.Context(), other)
			return err != nil && strings.Contains(err.Error(), "the disk of node "+hung+" is stalled")
		})
	}()
	p.finds(nothingFound)
}

// A node that was forced out is no member any more, but it votes until each of its groups has replaced it.
func TestForcedNodeCountsWhileItVotes(t *testing.T) { simulate(t, testForcedNodeCountsWhileItVotes) }

func testForcedNodeCountsWhileItVotes(t *testing.T) {
	testkit.NotUnderRace(t)
	testkit.NotWhenShort(t)
	f, ctx := newSpreadFleet(t, 6, 4), t.Context()
	l := f.layout()
	inControl := func(node string) bool { return slices.Contains(l.Groups[0].Voters, node) }
	group := slices.IndexFunc(l.Groups, func(g admin.LayoutGroup) bool {
		return !inControl(g.Voters[0]) || !inControl(g.Voters[1])
	})
	dead, forced := l.Groups[group].Voters[0], l.Groups[group].Voters[1]
	f.crash(dead, forced)
	eventually(t, "the node to count as dead", func() bool { return f.ops.ForceOutNode(ctx, forced) == nil })
	f.launch(forced)
	for led, began := 0, time.Now(); led < 100; time.Sleep(20 * time.Millisecond) {
		s := try(f.ops.Status(ctx)).in(t)
		leaderless := func(g client.GroupStatus) bool { return g.Leader == "" || g.Leader == dead }
		if !slices.ContainsFunc(s.Groups, leaderless) {
			if led++; s.Health == client.HealthNoQuorum && led > 5 {
				t.Fatalf("all groups have a leader, and the status is %+v", s)
			}
		} else if time.Since(began) > patience {
			t.Fatal("the group has not elected a leader")
		}
	}
}
