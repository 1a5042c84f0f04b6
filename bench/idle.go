package bench

import (
	"context"
	"path/filepath"
	"time"

	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/internal/sys/process"
)

// IdleNode is the resource usage of a node after a backlog has been consumed.
type IdleNode struct {
	Node string `json:"node"`
	// Fresh is measured before the first message, Drained right after the last one, and Rested after the rest period.
	Fresh   Footprint `json:"fresh"`
	Drained Footprint `json:"drained"`
	Rested  Footprint `json:"rested"`
	// CoreShare is the fraction of one CPU core that the node uses after the rest period.
	CoreShare float64 `json:"core_share"`
}

// Footprint is the memory and disk space of a node at one moment.
type Footprint struct {
	RSSBytes     int64 `json:"rss_bytes"`
	DiskBytes    int64 `json:"disk_bytes"` // without the reserve
	ReserveBytes int64 `json:"reserve_bytes"`
	cpu          time.Duration
}

// Idle measures how much memory and disk space nodes release after a backlog has been consumed, and their idle cost.
func Idle(ctx context.Context, t Target, o Options) (*Report, error) {
	if o.Nodes == nil {
		return nil, errNotOwn
	}
	if err := o.Nodes.release(); err != nil {
		return nil, err
	}
	o.Runs = 1
	var report *Report
	var at [4][]Footprint
	for i, before := range []func() error{
		func() error { return nil },
		func() (err error) { report, err = Drain(ctx, t, o); return err },
		func() error { o.Progress("resting for %v", o.Rest); return beat.Sleep(ctx, o.Rest) },
		func() error { o.Progress("measuring for %v", o.Duration); return beat.Sleep(ctx, o.Duration) },
	} {
		err := before()
		if err == nil {
			at[i], err = o.Nodes.footprints()
		}
		if err != nil {
			return nil, err
		}
	}
	report.Workload, report.Settings.RestS = "idle", o.Rest.Seconds()
	for i, n := range o.Nodes.Cluster.Nodes {
		share := float64(at[3][i].cpu-at[2][i].cpu) / float64(o.Duration)
		report.Idle = append(report.Idle, IdleNode{n.Name, at[0][i], at[1][i], at[2][i], share})
	}
	return report, nil
}

// release lets the nodes run on all processors, as real ones do: waking up costs less on a single one.
func (n *Nodes) release() error {
	if n.Placement == nil {
		return nil
	}
	n.Placement = nil
	Release()
	all, err := process.Processors()
	for _, pid := range n.Cluster.PIDs() {
		if err == nil {
			err = process.StayOn(pid, all...)
		}
	}
	return err
}

func (n *Nodes) footprints() (all []Footprint, err error) {
	pids := n.Cluster.PIDs()
	for _, node := range n.Cluster.Nodes {
		reserve, err := diskUsage(filepath.Join(node.Options.DataDir, "reserve"))
		if err != nil {
			return nil, err
		}
		u, err := UsageOf([]int{pids[node.Name]}, []string{node.Options.DataDir})
		if err != nil {
			return nil, err
		}
		all = append(all, Footprint{u.RSSBytes, u.DiskBytes - reserve, reserve, u.CPU})
	}
	return all, nil
}
