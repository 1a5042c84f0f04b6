package names

import (
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/internal/org"
)

func TestPastStatementsStayOnlyWhileMessagesCan(t *testing.T) {
	const day = 24 * time.Hour
	for name, tt := range map[string]struct {
		hasSessions bool
		// The days on which an imported session ends, if there is one, and on which the statement is deleted.
		importEndsOn, goneOn int
	}{
		"no message":              {false, 0, 8},
		"a message":               {true, 0, 416},
		"an import":               {false, 1, 416},
		"an import of later mail": {false, 9, 8},
	} {
		t.Run(name, func(t *testing.T) {
			n := newFakeCluster(t)
			n.hasSessions = tt.hasSessions
			if tt.importEndsOn != 0 {
				n.oldestImport = uint32(time.Now().AddDate(0, 0, tt.importEndsOn).Unix() / 60)
			}
			signed := n.sign(org.Statement{Kind: org.Name, Subject: "sam"})
			next := n.sign(org.Statement{Kind: org.Name, Subject: "sam", Key: [32]byte{1}})
			n.commitChange(n.prepare(signed, false))

			// A jump of the clocks that nobody has confirmed deletes nothing, here or in a sweep.
			n.heldMillis = (1000 * day).Milliseconds()
			n.Ahead.Store(n.heldMillis)
			if len(n.prepare(next, false).Command.Items) != 1 {
				t.Error("a new statement deletes a valid one during a clock hold")
			}
			n.Ahead.Store(0)
			for range 2 {
				archive, err := n.service.Statements.PrepareArchive("sam")
				n.must(err)
				n.commitChange(&Change{Command: *archive})
				n.Commit((&machine.Forget{Principal: "operator/root", Subject: "sam"}).Append)
			}
			for _, days := range []int{0, 6, 8, 414, 416} {
				n.Ahead.Store(n.heldMillis + int64(days)*day.Milliseconds())
				n.must(n.service.sweepPastStatements(t.Context()))
				if current, past := n.countShown("sam", ""); (current+past == 0) != (days >= tt.goneOn) {
					t.Fatalf("%d statements on day %d", current+past, days)
				}
			}
			signed.Ended = signed.Issued
			if len(n.prepare(signed, false).Command.Items) > 0 {
				t.Error("an upload of the history has brought the name back")
			}
		})
	}
}
