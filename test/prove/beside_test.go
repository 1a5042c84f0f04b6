package prove

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"flag"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/tree"
	"github.com/sealmq/sealmq/test/harness"
	"github.com/sealmq/sealmq/wire"
)

var (
	besideFor    = flag.Duration("beside", time.Second, "how long the witness sends beside each load, and without it")
	besideBoxes  = flag.Int("beside-mailboxes", 5000, "mailboxes that the loads beside the witness list")
	besideOnly   = flag.String("beside-only", "", "only the loads that have this in their name")
	besideBinary = flag.String("beside-binary", "", "program of the nodes beside the witness, if not this one")
)

// besideTurn is the longest time that the witness stays with a load, or without it. With short turns, what nodes do by
// themselves now and then falls on both sides alike.
const besideTurn = 3 * time.Second

// A witness sends and receives while another principal takes what it can get. Its times are printed, not judged: the
// test fails only if it is not served.
func TestBesideGreedyClients(t *testing.T) {
	created, err := local.Provision(local.Options{
		Dir: filepath.Join(t.TempDir(), "cluster"), Nodes: 3, RaftTimeout: local.TimeoutAcross,
	})
	must(t, err)
	if created.Binary = *besideBinary; created.Binary == "" {
		created.Binary = build(t, "../..")
	}
	c := &cluster{Cluster: created, t: t, context: tree.ContextFile(created.Dir)}
	t.Cleanup(c.Close)
	t.Cleanup(c.showLogsIfFailed)
	c.start()
	c.people("owner", "nobody", "few")
	operator := c.connect("admin")
	for _, g := range [][3]string{{"owner", "manage", "a.>"}, {"few", "stat", "*.none"}} {
		must(t, harness.Grant(t.Context(), operator, c.Dir, g[0], g[1], g[2]))
	}
	owner, made := c.connect("owner"), 0
	create := func(ctx context.Context) (int, error) {
		names := make([]string, 1024)
		for i := range names {
			made++
			names[i] = fmt.Sprint("a.", made)
		}
		results, err := owner.CreateMailboxes(ctx, names)
		if i := slices.IndexFunc(results, func(r client.Result) bool { return r.Err != nil }); i >= 0 {
			err = results[i].Err
		}
		return len(names), err
	}
	for made < *besideBoxes {
		_, err := create(t.Context())
		must(t, err)
	}
	w := newWitness(t, c.connect("prove"))
	rounds := max(2, *besideFor/besideTurn)
	w.times(1<<10, *besideFor/2) // meanwhile the nodes finish compacting

	table := fmt.Sprintf("from send to handler in ms, with %d mailboxes\n%-40s %15s %15s %6s %6s %8s\n", made,
		"beside", "calm p50, p99", "beside p50, p99", "p50 +", "p99 x", "got")
	for _, load := range []struct {
		name  string
		bytes int
		begin func() (end func() int)
	}{
		{"4 who list and see nothing", 1 << 10, c.repeat(c.listers("nobody")...)},
		{"4 who list and pass over every name", 1 << 10, c.repeat(c.listers("few")...)},
		{"4 who list full pages", 1 << 10, c.repeat(c.listers("owner")...)},
		{"40 half frames (witness: 500 kB)", 500_000, c.silent(40, 200_000)},
		{"1,000 silent connections", 1 << 10, c.silent(1000, 0)},
		{"batches of 1,024 mailboxes", 1 << 10, c.repeat(create)},
	} {
		if !strings.Contains(load.name, *besideOnly) {
			continue
		}
		var calm, beside []float64
		got := 0
		for range rounds {
			calm = append(calm, w.times(load.bytes, *besideFor/rounds)...)
			end := load.begin()
			beside = append(beside, w.times(load.bytes, *besideFor/rounds)...)
			for _, as := range []string{"prove", "admin"} { // newcomers are served, too
				newcomer := c.connect(as)
				must(t, listFirst(t.Context(), newcomer))
				newcomer.Close()
			}
			got += end()
		}
		slices.Sort(calm)
		slices.Sort(beside)
		at := func(times []float64, percent int) float64 { return times[(len(times)-1)*percent/100] }
		table += fmt.Sprintf("%-40s %7.2f %7.2f %7.2f %7.2f %6.2f %6.2f %8d\n", load.name, at(calm, 50), at(calm, 99),
			at(beside, 50), at(beside, 99), at(beside, 50)-at(calm, 50), at(beside, 99)/at(calm, 99), got)
	}
	t.Log(strings.TrimSpace(table))
}

// witness sends messages to itself.
type witness struct {
	t      *testing.T
	client *client.Client
	came   chan time.Time
}

func newWitness(t *testing.T, c *client.Client) *witness {
	w := &witness{t, c, make(chan time.Time, 100)}
	_, err := c.CreateMailbox(t.Context(), "prove.witness")
	must(t, err)
	go c.Subscribe(t.Context(), "prove.witness", func(context.Context, *client.Message) error {
		w.came <- time.Now()
		return nil
	})
	return w
}

// times sends up to 50 messages a second for a while, one at a time, and returns how many milliseconds each took.
func (w *witness) times(bytes int, while time.Duration) (millis []float64) {
	body, tick := make([]byte, bytes), time.Tick(20*time.Millisecond)
	for end := time.Now().Add(while); len(millis) == 0 || time.Now().Before(end); {
		<-tick
		began := time.Now()
		_, err := w.client.Send(w.t.Context(), "prove.witness", body)
		must(w.t, err)
		millis = append(millis, (<-w.came).Sub(began).Seconds()*1000)
	}
	return millis
}

// greed is a request that returns how much it got.
type greed func(context.Context) (int, error)

// listFirst asks for one page of mailboxes.
func listFirst(ctx context.Context, c *client.Client) error {
	for _, err := range c.Mailboxes(ctx, client.MailboxFilter{}) {
		return err
	}
	return nil
}

func (c *cluster) listers(as string) (all []greed) {
	for range 4 {
		lister := c.connect(as)
		all = append(all, func(ctx context.Context) (int, error) {
			_, _, err := lister.ListMailboxes(ctx, "", "", wire.PageItems)
			return 1, err
		})
	}
	return all
}

// repeat returns a load that makes each request again and again. It ends when the last ones have their answers.
func (c *cluster) repeat(requests ...greed) func() (end func() int) {
	return func() func() int {
		var over atomic.Bool
		var got atomic.Int64
		var all sync.WaitGroup
		for _, request := range requests {
			all.Go(func() {
				for !over.Load() && c.t.Context().Err() == nil {
					if n, err := request(c.t.Context()); err == nil {
						got.Add(int64(n))
					}
				}
			})
		}
		return func() int {
			over.Store(true)
			all.Wait()
			return int(got.Load())
		}
	}
}

// silent returns a load of connections to the leader of the mailboxes that say hello, send so many bytes of a large
// frame, and then nothing.
func (c *cluster) silent(connections, bytes int) func() (end func() int) {
	dir := tree.IdentityDir(c.Dir, "nobody")
	credentials, err := pki.LoadCredentials(pki.Files{
		Cert: filepath.Join(dir, "client.crt"), Key: filepath.Join(dir, "client.key"),
		CAs: []string{pki.CertFile(tree.CADir(c.Dir), pki.Client)},
	})
	must(c.t, err)
	config, operator := credentials.Client(func(pki.Name) error { return nil }, wire.ALPN), c.connect("admin")
	half := append(binary.BigEndian.AppendUint32(nil, wire.FrameBytes), make([]byte, bytes)...)
	return func() func() int {
		status, err := admin.New(operator).Status(c.t.Context())
		must(c.t, err)
		leader, err := c.Node(status.Groups[1].Leader)
		must(c.t, err)
		var admitted []*tls.Conn
		for range connections {
			conn, err := tls.Dial("tcp", leader.Options.Client.Address, config)
			must(c.t, err)
			conn.Write(wire.AppendFrame(nil, 1, &wire.Hello{MinVersion: 1, MaxVersion: 1}))
			if answer, _, _, _ := wire.NewFrameReader(conn).Next(); answer != wire.TypeHelloReply {
				conn.Close()
				continue
			}
			if admitted = append(admitted, conn); bytes > 0 {
				go conn.Write(half)
			}
		}
		return func() int {
			for _, conn := range admitted {
				conn.NetConn().Close()
			}
			return len(admitted)
		}
	}
}
