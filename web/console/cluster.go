package console

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/doctor"
	"github.com/sealmq/sealmq/web/page"
)

func (c *Console) clusterRoutes() []page.Route {
	return []page.Route{
		c.get("/", anybody, showOverview, periodField, eventsField),
		c.get("/nodes", readStatus, showNodes),
		c.get("/backups", readStatus, showBackups),
	}
}

// health is the state of the cluster in words. Its tone is a class of the style sheet.
type health struct{ Tone, Title, Text string }

var healths = map[string]health{
	admin.HealthOK:       {"good", "The cluster is healthy", ""},
	admin.HealthDegraded: {"warning", "The cluster is degraded", "It still stores and delivers messages."},
	admin.HealthNoQuorum: {"problem", "The cluster has no quorum",
		"A group lacks a majority of its nodes, and can neither store nor deliver messages."},
	admin.HealthNoLeader: {"warning", "A group has no leader", "An election usually takes a few seconds."},
	admin.HealthFull:     {"problem", "A disk is nearly full", "Sends are refused. Receiving still works."},
	admin.HealthClosed:   {"warning", "The cluster is closed", "It was restored, and no operator has opened it yet."},
	admin.HealthTimeAhead: {"problem", "The cluster's time is ahead of its clocks",
		"Clients refuse to send until an operator confirms the clock."},
	admin.HealthOutdated: {"problem", "Some nodes must be upgraded",
		"The upgraded nodes serve no mail until the others follow."},
}

func healthOf(s *admin.Status) health {
	h := cmp.Or(healths[s.Health], health{"warning", "The cluster reports " + s.Health, ""})
	if s.Stores() && s.CanLose == 0 {
		h.Text += " It cannot lose another node."
	} else if s.Stores() {
		h.Text += " It can lose " + plural(s.CanLose, "node") + " and keep working."
	}
	return h
}

// A node is a row of the table of nodes.
type node struct {
	admin.NodeStatus
	Tone        string
	Leads       int // groups
	DiskPercent float64
	Connections uint64
	Started     time.Time
	Fsync       string
}

func nodesOf(s *admin.Status) (all []node) {
	for _, status := range s.Nodes {
		n := node{NodeStatus: status, Tone: "problem"}
		switch n.State {
		case "ok":
			n.Tone = "good"
		case "starting", "seeding":
			n.Tone = "warning"
		}
		if n.State == "ok" && n.SlowDisk {
			n.Tone = "warning"
		}
		if n.State == "starting" && s.Health == admin.HealthNoQuorum {
			n.State = "waiting for a quorum"
		}
		for _, g := range s.Groups {
			if g.Leader == n.Node {
				n.Leads++
			}
		}
		if info := n.Info; info != nil {
			activity, _ := info.Activity()
			n.DiskPercent, n.Connections = usedPercent(info.Disk), activity.Connections
			if n.Started = time.UnixMilli(info.StartedMillis); info.FsyncMicros > 0 {
				n.Fsync = fmt.Sprintf("%.1f ms", float64(info.FsyncMicros)/1000)
			}
		}
		all = append(all, n)
	}
	return all
}

func showOverview(v *visit) error {
	if !v.has(readStatus) {
		return v.Redirect(v.Frame.Nav[0].URL)
	}
	status, err := v.status()
	if err != nil {
		return err
	}
	d := struct {
		*visit
		Status      *admin.Status
		Health      health
		Nodes       []node
		Working     int
		Connections uint64
		Unhealthy   scan[*client.Survey]
		Worst       []client.Condition
		Findings    []api.Finding
		Activity    activity
		Timeline    *timeline
	}{visit: v, Status: status, Health: healthOf(status), Nodes: nodesOf(status)}
	for _, n := range d.Nodes {
		if d.Connections += n.Connections; n.State == "ok" {
			d.Working++
		}
	}
	facts := doctor.NewFacts()
	if facts.Status = status; status.HasLeaders() {
		d.Unhealthy = v.unhealthy()
	}
	if s := d.Unhealthy.Value; s != nil {
		d.Worst = s.First[:min(len(s.First), 5)]
	}
	d.Findings = api.FindingsOf(doctor.Diagnose(facts))
	d.Activity, d.Timeline = v.readPast()
	return v.show("overview", "Overview", d)
}

// A group is a row of the table of groups.
type group struct {
	admin.GroupStatus
	Layout *admin.LayoutGroup // nil if it is unknown
}

// nodesView is the page of the nodes.
type nodesView struct {
	*visit
	Nodes    []node
	Groups   []group
	Layout   *admin.Layout
	NoLayout string // why Layout is nil
	Changing []admin.LayoutNode
	Moving   []admin.LayoutGroup
}

func showNodes(v *visit) error {
	status, err := v.status()
	if err != nil {
		return err
	}
	d := nodesView{visit: v, Nodes: nodesOf(status), NoLayout: "Moves are known only while every group has a leader."}
	for _, g := range status.Groups {
		d.Groups = append(d.Groups, group{GroupStatus: g})
	}
	if status.HasLeaders() {
		if layout, err := v.admin().Layout(v.ctx); err != nil {
			d.NoLayout = explain(err).Error()
		} else {
			d.add(layout)
		}
	}
	return v.show("nodes", "Nodes", d)
}

func (d *nodesView) add(l *admin.Layout) {
	d.Layout = l
	for i, g := range d.Groups {
		if int(g.Group) < len(l.Groups) {
			d.Groups[i].Layout = &l.Groups[g.Group]
		}
	}
	d.Changing = slices.DeleteFunc(slices.Clone(l.Nodes), func(n admin.LayoutNode) bool { return n.WaitsFor == "" })
	d.Moving = slices.DeleteFunc(slices.Clone(l.Groups), func(g admin.LayoutGroup) bool { return g.WaitsFor == "" })
}

func showBackups(v *visit) error {
	status, err := v.status()
	if err != nil {
		return err
	}
	d := struct {
		*visit
		Backups  *admin.Backups
		Findings []api.Finding
	}{visit: v, Backups: status.Backups}
	if d.Backups != nil {
		d.Findings = api.FindingsOf(append(doctor.Backups(d.Backups, time.Now()), doctor.BackupWarnings(d.Backups)...))
	}
	return v.show("backups", "Backups", d)
}

var backupActions = []action{
	{"backup", operate, []page.Field{page.Enum("full", "yes")}, to("/backups"), planBackup},
	{"cancel-backup", operate, nil, to("/backups"), planCancelBackup},
}

func planCancelBackup(v *visit) (*plan, error) {
	if b, err := v.admin().Backups(v.ctx); err != nil {
		return nil, err
	} else if b.Run.Node == "" {
		return nil, unchanged("No backup is running.")
	}
	return &plan{Verb: "Stop", Object: "the running backup", Args: []string{"backup", "cancel"}, Asks: true,
		Effects: []string{"The next backup reuses what was already uploaded."},
		run: func(ctx context.Context) (*notice, error) {
			_, err := v.admin().CancelBackup(ctx)
			return done("The cluster has been told to stop the backup.", err)
		}}, nil
}

func planBackup(v *visit) (*plan, error) {
	p, full := &plan{Verb: "Start", Object: "a backup", Args: []string{"backup", "create"}}, v.Get("full") != ""
	if full {
		p.Args = append(p.Args, "--full")
	}
	p.run = func(ctx context.Context) (*notice, error) {
		ctx, stopWaiting := context.WithCancel(ctx)
		defer stopWaiting()
		running := false
		b, err := v.admin().CreateBackup(ctx, admin.BackupOptions{Full: full, Progress: func(admin.BackupRun) {
			running = true
			stopWaiting()
		}})
		switch {
		case err == nil:
			return done(fmt.Sprintf("Backup %d is complete.", b.Newest.Number), nil)
		case running:
			return &notice{tone: pending, Text: "The backup has started.", Hint: "This page shows how it ends."}, nil
		}
		if b, _ := v.admin().Backups(ctx); b != nil && b.Failure != "" && strings.Contains(err.Error(), b.Failure) {
			return nil, &page.Error{Status: http.StatusConflict, Title: "The backup has failed", Text: b.Failure}
		}
		return nil, err
	}
	return p, nil
}
