package clustertest

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/sys/files"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/wire"
)

// withFewHeartbeats makes minutes of virtual time cheap.
func withFewHeartbeats(o *broker.Options) { o.RaftTimeout = 2 * time.Second }

// awaitMinute waits until the nodes have recorded and saved the present minute.
func awaitMinute() { time.Sleep(time.Until(time.Now().Truncate(time.Minute)) + 63*time.Second) }

// readHistory waits for the records of all running nodes. It returns them, and the last point with all traffic added.
func readHistory(s *Site, mailbox string) (h *admin.History, sum admin.HistoryPoint) {
	o := admin.HistoryOptions{Mailbox: mailbox, Since: 10 * time.Minute}
	Eventually(s.T, "the history", func() bool {
		h, _ = admin.New(s.Admin).History(s.T.Context(), o)
		return h != nil && len(h.Missing) == len(s.Names)-len(s.Up())
	})
	for _, p := range h.Points {
		p.Sent, p.Acked, p.Failed = p.Sent+sum.Sent, p.Acked+sum.Acked, p.Failed+sum.Failed
		sum = p
	}
	return h, sum
}

func TestHistoryOutlastsAnOutage(t *testing.T) { Simulate(t, testHistoryOutlastsAnOutage) }

func testHistoryOutlastsAnOutage(t *testing.T) {
	s := NewSite(t, 3, 1, withFewHeartbeats)
	s.Create("orders", "quiet")
	s.Send("orders", 0, 10, 100)
	s.Consume("orders", 4)
	awaitMinute()
	lost := []string{s.LeaderOf(t, 1), s.Others(t)[0]}
	s.Kill(lost...)
	killed := time.Now()
	time.Sleep(30 * time.Second)
	if h, _ := readHistory(s, ""); h.Periods[len(h.Periods)-1].Health != admin.HealthNoQuorum {
		t.Errorf("during the outage, the periods are %v", h.Periods)
	}
	Check(t, s.Start(lost...))
	s.Send("orders", 10, 15, 100)
	Check(t, s.Stop())
	Check(t, s.Start(s.Names...))
	awaitMinute()

	for _, mailbox := range []string{"", "orders"} {
		if _, sum := readHistory(s, mailbox); sum.Sent != 15 || sum.Acked != 4 || sum.Backlog != 11 {
			t.Errorf("the history of %q adds up to %+v", mailbox, sum)
		}
	}
	if _, sum := readHistory(s, "quiet"); sum.Sent != 0 || sum.Coverage != admin.CoveragePartial {
		t.Errorf("the quiet mailbox has %+v", sum)
	}
	h, last := readHistory(s, "")
	for i := 0; i < 6 && last.Coverage == admin.CoveragePartial; i++ { // The leader has changed in the last step.
		time.Sleep(h.Step)
		h, last = readHistory(s, "")
	}
	during := h.Points[killed.Add(15*time.Second).Sub(h.From)/h.Step]
	if during.Coverage != admin.CoverageNone || last.Coverage != admin.CoverageFull {
		t.Errorf("the coverage is %s during the outage, and %s after it", during.Coverage, last.Coverage)
	}
	if h.Periods[0].Health != admin.HealthUnknown || !slices.ContainsFunc(h.Periods, func(p admin.HealthPeriod) bool {
		return p.Health == admin.HealthNoQuorum && p.From.Sub(killed).Abs() < 5*time.Second &&
			p.Until.Sub(killed) > 25*time.Second
	}) {
		t.Errorf("the nodes were killed at %v, and the periods are %v", killed, h.Periods)
	}
	for _, kind := range []string{wire.HistoryStarted, wire.HistoryLeader, "unreachable", wire.HistoryStopped} {
		matches := func(e admin.HistoryEvent) bool { return e.Node == lost[0] && e.Kind == kind }
		if !slices.ContainsFunc(h.Events, matches) {
			t.Errorf("%s has no event %s in %v", lost[0], kind, h.Events)
		}
	}
}

// The node that has the records is down during the erasure, and has damaged files too.
func TestHistoryIsErasedWithItsMailbox(t *testing.T) { Simulate(t, testHistoryIsErasedWithItsMailbox) }

func testHistoryIsErasedWithItsMailbox(t *testing.T) {
	s := NewSite(t, 3, 1, withFewHeartbeats)
	s.Create("erased", "kept")
	s.Send("erased", 0, 2, 100)
	s.Send("kept", 0, 3, 100)
	leader := s.LeaderOf(t, 1)
	id := Try(s.Node(leader).Mail(1).Rows().MailboxByName("erased")).In(t).ID
	awaitMinute()
	dir := filepath.Join(s.Nodes[leader].DataDir, "history")
	isSaved := func() bool {
		saved := s.Node(leader).Node.Keys().HistoryFiles()
		return slices.ContainsFunc(saved.List(), func(name string) bool {
			if sealed, _ := files.ReadFile(filepath.Join(dir, name)); bytes.Contains(sealed, id[:]) {
				t.Errorf("%s is not encrypted", name)
			}
			plaintext, _ := saved.Read(name)
			return bytes.Contains(plaintext, id[:])
		})
	}
	if !isSaved() {
		t.Fatal("the mailbox is not saved before its erasure")
	}
	s.Kill(leader)
	keys := dataKeys(s.Cluster, t, leader)
	file := Try(files.ReadFile(Try(files.Glob(dir, "*")).In(t)[0])).In(t)
	for name, content := range map[string][]byte{"1": nil, "2": file[:len(file)-1], ".3.new": file} {
		Write(t, filepath.Join(dir, name), content)
	}
	Retry[*wire.Done](t, s.Leader(t, "operator/admin", 0), &wire.MailboxErase{Name: "erased", ID: id})
	Check(t, s.Start(leader))
	conn := s.Dial(t, leader, "operator/admin")
	Eventually(t, "the erasure", func() bool {
		return Retry[*wire.ErasureStatement](t, conn, &wire.ErasureGet{Name: "erased"}).Erased
	})
	if keysAreGone(s.Cluster, t, leader, keys); isSaved() {
		t.Error("the mailbox is saved after its erasure")
	}
	for _, bad := range []wire.HistoryGet{{FromMillis: -1}, {FromMillis: 1}, {UntilMillis: 1 << 62}, {Mailbox: "*"}} {
		bad.StepMillis = wire.HistoryStepMillis
		Refused(t, conn.Call(&bad), wire.CodeBadRequest)
	}
	s.Kill(leader)
	Check(t, s.Start(leader))
	if _, sum := readHistory(s, "kept"); sum.Sent != 3 {
		t.Errorf("under the new keys, the other mailbox has %+v", sum)
	}
}

func TestMailboxMetrics(t *testing.T) { Simulate(t, testMailboxMetrics) }

func testMailboxMetrics(t *testing.T) {
	s := NewSite(t, 3, 1, func(o *broker.Options) {
		o.MetricsMailboxes, o.MaxMetricsMailboxes = []string{"orders", "jobs.*"}, 2
	})
	expectSums := func(want map[[2]string]float64) {
		t.Helper()
		for series, value := range want {
			Eventually(t, "the sum of "+series[0]+" for "+series[1], func() bool {
				sum := 0.0
				for _, n := range s.Up() {
					sum += s.Node(n).Metric("sealmq_mailbox_"+series[0], series[1])
				}
				return sum == value
			})
		}
	}
	s.Create("orders", "jobs.a", "jobs.b", "private")
	for _, name := range []string{"orders", "jobs.a", "jobs.b", "private"} {
		s.Send(name, 0, 5, 100)
	}
	s.Consume("orders", 2)
	Check(t, s.Lease("orders", 1)[0].Nack(t.Context(), client.Fail(1), client.Delay(0)))
	expectSums(map[[2]string]float64{
		{"sends_total", "orders"}: 5, {"acks_total", "orders"}: 2, {"failures_total", "orders"}: 1,
		{"messages", "orders"}: 3, {"messages", "jobs.a"}: 5, {"messages", ""}: 8, {"metrics_truncated", ""}: 3,
	})
	leader := s.LeaderOf(t, 1)
	reported := map[string]bool{}
	for _, family := range Try(s.Node(leader).Metrics.Gather()).In(t) {
		reported[family.GetName()] = true
	}
	for _, file := range []string{"reference/health.md", "guides/workers.md", "deploy/monitoring/dashboard.json"} {
		text := string(Try(os.ReadFile("../../../docs/" + file)).In(t))
		for _, name := range regexp.MustCompile(`sealmq_mailbox_\w+`).FindAllString(text, -1) {
			if !reported[name] {
				t.Errorf("%s names %s, which there is not", file, name)
			}
		}
	}

	s.Node(leader).GiveAway()
	s.Send("orders", 5, 7, 100)
	expectSums(map[[2]string]float64{{"sends_total", "orders"}: 7, {"messages", "orders"}: 5})
	s.Kill() // The nodes replay their logs, and must count nothing again.
	Check(t, s.Start(s.Names...))
	s.Send("orders", 7, 8, 100)
	expectSums(map[[2]string]float64{{"sends_total", "orders"}: 1, {"messages", "orders"}: 6})
}
