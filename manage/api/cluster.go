package api

import (
	"fmt"
	"math"
	"slices"
	"sort"
	"strconv"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/human"
	"github.com/sealmq/sealmq/internal/schema"
	"github.com/sealmq/sealmq/manage/doctor"
	"github.com/sealmq/sealmq/manage/fail"
)

// Status is the health of a cluster, its nodes and its groups.
type Status struct {
	Kind    string        `json:"kind"`
	Cluster string        `json:"cluster"`
	Health  string        `json:"health"` // ok, degraded, no_quorum, no_leader, full, closed, time_ahead or outdated
	CanLose int           `json:"can_lose"`
	Nodes   []StatusNode  `json:"nodes"`
	Groups  []StatusGroup `json:"groups"`
	Backups *BackupStatus `json:"backups,omitempty"`
	Stores  bool          `json:"stores"` // the cluster accepts messages
	Zones   []StatusZone  `json:"zones,omitempty"`
	Time    *TimeState    `json:"time,omitempty"`
	// Disagreeing names nodes that run as separate clusters.
	Disagreeing []string `json:"disagreeing,omitempty"`
	// ToUpgrade names the nodes of older versions that keep the cluster below the feature level of this program.
	ToUpgrade []string `json:"to_upgrade,omitempty"`
}

// StatusOf describes the status of a cluster.
func StatusOf(s *admin.Status) Status {
	d := Status{
		Kind: "Status", Cluster: s.Cluster, Health: s.Health, CanLose: s.CanLose,
		Nodes: []StatusNode{}, Groups: []StatusGroup{}, Stores: s.Stores(), Disagreeing: s.Disagreeing,
		ToUpgrade: s.NodesToUpgrade(),
	}
	if t := TimeStateOf(s); t != (TimeState{}) {
		d.Time = &t
	}
	if s.Backups != nil {
		d.Backups = BackupStatusOf(s.Backups, time.Now())
	}
	for _, n := range s.Nodes {
		node := StatusNode{
			Node: n.Node, Address: n.Address, State: n.State, Version: n.Version, Zone: n.Zone,
			CanLose: s.CanLoseNode(n.Node), CertificateEnds: Time(n.CertificateEnds), SlowDisk: n.SlowDisk,
		}
		if i := n.Info; i != nil {
			node.Disk = &StatusDisk{i.Disk.Total, i.Disk.Free, i.Disk.Reserve}
		}
		d.Nodes = append(d.Nodes, node)
	}
	for _, z := range s.Zones() {
		d.Zones = append(d.Zones, StatusZone{z.Name, z.Nodes, z.CanLose, groupNumbers(s.Crowded(z.Name))})
	}
	for _, g := range s.Groups {
		applied := map[string]Uint64{}
		for node, index := range g.Applied {
			applied[node] = Uint64(index)
		}
		d.Groups = append(d.Groups, StatusGroup{
			int(g.Group), g.Leader, g.Term, g.Commit, applied, g.Voters, g.CanLose, g.LostVoters,
		})
	}
	return d
}

func (d Status) Render(p *Page) {
	lose := fmt.Sprintf("can lose %d more node(s)", d.CanLose)
	if !d.Stores {
		lose = "cannot store messages"
		if groups := d.stoppedGroups(); len(groups) > 0 {
			lose += " in group(s) " + joinNumbers(groups)
		}
	}
	p.Line("cluster %s   %s   %s", d.Cluster, strings.ToUpper(d.Health), lose)
	if slices.ContainsFunc(d.Groups, func(g StatusGroup) bool { return g.Lost > 0 }) {
		p.Line("groups have lost voters, so they have fewer copies than before")
	}
	if len(d.Disagreeing) > 0 {
		p.Line("%s disagree on the members, and run as separate clusters", strings.Join(d.Disagreeing, ", "))
	}
	if d.Health == admin.HealthOutdated {
		p.Line("the upgraded nodes serve no mail until these are upgraded too: %s", strings.Join(d.ToUpgrade, ", "))
	}
	if d.Time != nil {
		d.Time.renderWarning(p)
	} else if d.Health == admin.HealthDegraded {
		p.Line("run sealmq doctor to find the cause")
	}
	leads := map[string][]string{}
	for _, g := range d.Groups {
		leads[g.Leader] = append(leads[g.Leader], strconv.Itoa(g.Group))
	}
	rows := make([][]string, len(d.Nodes))
	for i, n := range d.Nodes {
		rows[i] = []string{n.Node, n.Address, n.State, strings.Join(leads[n.Node], ","), n.Version, "", ""}
		if n.Disk != nil {
			rows[i][5], rows[i][6] = human.Bytes(n.Disk.FreeBytes), human.Bytes(n.Disk.ReserveBytes)
		}
	}
	p.Table([]string{"NODE", "ADDRESS", "STATE", "LEADS GROUPS", "VERSION", "FREE", "RESERVE"}, rows)
	d.renderNeeded(p)
	for _, z := range d.Zones {
		can := "cannot"
		if z.CanLose {
			can = "can"
		}
		p.Line("%s lose zone %s (%s)", can, z.Name, strings.Join(z.Nodes, ", "))
		if len(z.MajorityOf) > 0 {
			p.Line("warning: zone %s holds at least half of the voters of group(s) %s. A group needs nodes in "+
				"three zones", z.Name, joinNumbers(z.MajorityOf))
		}
	}
	for _, n := range d.Nodes {
		if len(d.Zones) > 0 && n.Zone == "" && n.State != "unreachable" {
			p.Line("%s has no zone, so it is assumed to fail together with any zone", n.Node)
		}
		if n.State == "unreachable" {
			p.Line("%s is not responding. If it is not running, start it. If it cannot start, "+
				"it prints the cause and the fix",
				n.Node)
		}
		if n.SlowDisk {
			p.Line("%s has a far slower disk than the other nodes, so it leaves its groups to them", n.Node)
		}
		if at := time.Time(n.CertificateEnds); !at.IsZero() {
			p.Line("%s has a certificate that expires on %s: run sealmq renew on the machine that has the CAs",
				n.Node, at.UTC().Format(time.DateOnly))
		}
	}
	rows = nil
	for _, g := range d.Groups {
		var applied []string
		for node, index := range g.Applied {
			applied = append(applied, fmt.Sprintf("%s=%d", node, index))
		}
		sort.Strings(applied)
		leader := g.Leader
		if leader == "" {
			leader = "none"
		}
		rows = append(rows, []string{strconv.Itoa(g.Group), leader, strconv.FormatUint(g.Term, 10),
			strconv.FormatUint(g.Commit, 10), strings.Join(applied, " ")})
	}
	p.Table([]string{"GROUP", "LEADER", "TERM", "COMMIT", "APPLIED"}, rows)
	if d.Backups != nil {
		p.Table(nil, d.Backups.summaryRows())
	}
}

// stoppedGroups returns the mail groups without a running leader, if the cluster still stores messages in others.
func (d Status) stoppedGroups() (groups []int) {
	if d.Health != admin.HealthNoQuorum && d.Health != admin.HealthNoLeader {
		return nil
	}
	for _, g := range d.Groups {
		leads := func(n StatusNode) bool { return n.Node == g.Leader && n.State != "unreachable" }
		if !slices.ContainsFunc(d.Nodes, leads) {
			groups = append(groups, g.Group)
		}
	}
	if slices.Contains(groups, 0) || len(groups) == len(d.Groups)-1 {
		return nil
	}
	return groups
}

// renderNeeded names the nodes that must not fail, unless the summary already says that all or none may.
func (d Status) renderNeeded(p *Page) {
	var needed []string
	dispensable := false
	for _, n := range d.Nodes {
		if !n.CanLose {
			needed = append(needed, n.Node)
		}
		dispensable = dispensable || n.CanLose && n.State != "unreachable"
	}
	if dispensable && len(needed) > 0 {
		p.Line("can lose any one node except %s", strings.Join(needed, ", "))
	}
}

// StatusZone is one zone and whether the cluster survives its loss.
type StatusZone struct {
	Name       string   `json:"name"`
	Nodes      []string `json:"nodes"`
	CanLose    bool     `json:"can_lose"`
	MajorityOf []int    `json:"majority_of,omitempty"` // the groups that have at least half of their voters in the zone
}

// StatusDisk is the disk space of one node.
type StatusDisk struct {
	Bytes        int64 `json:"bytes"`
	FreeBytes    int64 `json:"free_bytes"` // with the reserve
	ReserveBytes int64 `json:"reserve_bytes"`
}

// StatusNode is the state of one node.
type StatusNode struct {
	Node    string `json:"node"`
	Address string `json:"address"`
	State   string `json:"state"` // ok, starting, unreachable, quarantined, locked, full, seeding or stalled
	Version string `json:"version"`
	// CertificateEnds is the expiry time of the node's certificates. It is set only when they are due for renewal.
	CertificateEnds Time        `json:"certificate_ends,omitzero"`
	Disk            *StatusDisk `json:"disk,omitempty"`
	Zone            string      `json:"zone,omitempty"`
	CanLose         bool        `json:"can_lose"` // all groups have a quorum without this node
	// SlowDisk is true if the node's disk is far slower than those of the other nodes.
	SlowDisk bool `json:"slow_disk,omitempty"`
}

// StatusGroup is the replication state of one group.
type StatusGroup struct {
	Group   int               `json:"group"`
	Leader  string            `json:"leader"`
	Term    uint64            `json:"term,string"`
	Commit  uint64            `json:"commit,string"`
	Applied map[string]Uint64 `json:"applied"`
	Voters  []string          `json:"voters,omitempty"`
	CanLose int               `json:"can_lose"`
	Lost    int               `json:"lost_voters,omitempty"`
}

// TimeState describes anomalies of the cluster's time.
type TimeState struct {
	HeldSeconds  int64 `json:"held_seconds"`  // size of an unconfirmed forward jump
	AheadSeconds int64 `json:"ahead_seconds"` // how far the time is ahead of the nodes' clocks
}

// TimeStateOf returns the time state of a cluster, which is the zero value if the time is normal.
func TimeStateOf(s *admin.Status) TimeState {
	return TimeState{int64(s.TimeHeld / time.Second), int64(s.TimeAhead / time.Second)}
}

// renderWarning prints a warning if the cluster's time is ahead of the clocks or on hold.
func (t TimeState) renderWarning(p *Page) {
	if t.AheadSeconds > 0 {
		p.Line("the cluster's time is %s ahead of the nodes' clocks. If the clocks are right, set it back, "+
			"which deletes nothing: sealmq clock confirm", human.Span(t.AheadSeconds))
	} else if t.HeldSeconds > 0 {
		p.Line("the clocks jumped forward by %s: expiry, delays and scheduled backups are paused until the clocks "+
			"have agreed for 5 minutes. If the clocks are correct, resume now, which deletes the messages that have "+
			"expired: sealmq clock confirm",
			human.Span(t.HeldSeconds))
	}
}

// Clock is the result of "clock confirm": the state of the cluster's time before the confirmation.
type Clock struct {
	Kind string `json:"kind"`
	TimeState
}

func (d Clock) Render(p *Page) {
	switch {
	case d.AheadSeconds > 0:
		p.Line("confirmed: the cluster's time was set back by %s", human.Span(d.AheadSeconds))
	case d.HeldSeconds > 0:
		p.Line("confirmed: the forward jump of %s is accepted, and expiry and delayed delivery resume",
			human.Span(d.HeldSeconds))
	default: // A node that has just started may not have shown its hold yet, which this has ended all the same.
		p.Line("confirmed: the cluster's time follows the clocks of its nodes")
	}
}

// Finding is one thing that "doctor" or "mailbox explain" found.
type Finding struct {
	ID       string `json:"id"`
	Severity string `json:"severity"` // problem, warning or note
	Summary  string `json:"summary"`
	Subject  string `json:"subject,omitempty"`
	Evidence string `json:"evidence"`
	Next     string `json:"next"`
}

// FindingsOf describes findings. The result is never nil.
func FindingsOf(all []doctor.Finding) []Finding {
	docs := []Finding{}
	for _, f := range all {
		docs = append(docs, Finding{f.ID, string(f.Severity), f.Summary, f.Subject, f.Evidence, f.Next})
	}
	return docs
}

func (d Finding) Render(p *Page) {
	const indent = "         "
	p.Line("%-8s %s [%s]", strings.ToUpper(d.Severity), strings.TrimSuffix(d.Summary+": "+d.Subject, ": "), d.ID)
	p.Line("%s%s", indent, strings.ReplaceAll(d.Evidence, "\n", "\n"+indent))
	p.Line("%snext: %s", indent, d.Next)
}

// Diagnosis is the result of "doctor".
type Diagnosis struct {
	Kind     string    `json:"kind"`
	Problems int       `json:"problems"`
	Warnings int       `json:"warnings"`
	Items    []Finding `json:"items"`
}

// DiagnosisOf describes findings and counts them by severity.
func DiagnosisOf(all []doctor.Finding) Diagnosis {
	count := map[doctor.Severity]int{}
	for _, f := range all {
		count[f.Severity]++
	}
	return Diagnosis{"Diagnosis", count[doctor.Problem], count[doctor.Warning], FindingsOf(all)}
}

func (d Diagnosis) Render(p *Page) {
	for _, f := range d.Items {
		f.Render(p)
	}
	p.Line("%d problem(s), %d warning(s)", d.Problems, d.Warnings)
}

// Keys is the result of "key status" and "key rotate".
type Keys struct {
	Kind  string     `json:"kind"`
	Nodes []KeysNode `json:"nodes"`
}

func (d Keys) Render(p *Page) {
	Tabulate(p, d.Nodes, "NODE, STATE, ROOT KEY, DATA KEYS MADE, LEFT TO SEAL", func(n KeysNode) []string {
		left := "-"
		if n.OldFiles > 0 {
			left = fmt.Sprintf("%s in %d files", human.Bytes(int64(n.OldBytes)), n.OldFiles)
		}
		return []string{n.Node, n.State, n.Root, n.RotatedAt.String(), left}
	})
	for _, n := range d.Nodes {
		if n.OldRoot {
			p.Line("%s still needs its old_root_key: sealmq key rotate --root %[1]s", n.Node)
		}
		if n.Obstacle != "" {
			p.Line("%s: %s", n.Node, n.Obstacle)
		}
	}
}

// KeysNode is the state of one node's encryption keys.
type KeysNode struct {
	Node      string `json:"node"`
	State     string `json:"state"` // ok, rotating, or the code of an error
	Root      string `json:"root_key"`
	OldRoot   bool   `json:"root_key_is_old"`
	RotatedAt Time   `json:"data_keys_made_at"`
	OldKeys   uint64 `json:"old_keys"`
	OldFiles  uint64 `json:"old_files"`
	OldBytes  uint64 `json:"old_bytes"`
	Obstacle  string `json:"obstacle,omitempty"`
}

// KeysNodeOf describes the keys of a node, or the error of asking for them.
func KeysNodeOf(n admin.NodeKeys) KeysNode {
	state := "ok"
	if n.Err != nil {
		state = fail.Explain(n.Err).Code
	} else if n.OldKeys > 0 {
		state = "rotating"
	}
	return KeysNode{n.Node, state, n.Root, n.OldRoot, Time(n.Rotated), n.OldKeys, n.OldFiles, n.OldBytes, n.Obstacle}
}

// Restart is the result of "node restart-all".
type Restart struct {
	Kind  string        `json:"kind"`
	Items []RestartItem `json:"items"`
}

func (d Restart) Render(p *Page) {
	Tabulate(p, d.Items, "NODE, STATE, FROM, TO", func(item RestartItem) []string {
		return []string{item.Node, item.State, item.From, item.To}
	})
}

// RestartItem is the outcome of a rolling restart for one node.
type RestartItem struct {
	Node  string `json:"node"`
	State string `json:"state"` // untouched, in_doubt or restarted
	From  string `json:"from"`  // versions
	To    string `json:"to"`
}

// Load is a planned load of messages.
type Load struct {
	Rate      float64 // messages per second
	BodyBytes int64
	Keep      time.Duration
}

// bytesPerSecond returns the disk space that the messages of one second take on a node.
func (l Load) bytesPerSecond() float64 { return l.Rate * float64(doctor.MessageBytes(l.BodyBytes)) }

// Bytes returns the disk space that the load takes on a node that holds every group.
func (l Load) Bytes() float64 { return l.bytesPerSecond() * l.Keep.Seconds() }

// Capacity is the result of "capacity".
type Capacity struct {
	Kind         string         `json:"kind"`
	Nodes        []CapacityNode `json:"nodes"`
	Unknown      []string       `json:"unknown,omitempty"` // nodes that did not report their disk space
	RoomBytes    int64          `json:"room_bytes"`        // the minimum over all nodes
	BodyBytes    int64          `json:"body_bytes"`
	MessageBytes int64          `json:"message_bytes"` // on each node that stores the message
	MailboxBytes int64          `json:"mailbox_bytes"`
	Groups       int            `json:"groups"`     // mail groups
	Copies       int            `json:"copies"`     // of each group, once the cluster has enough nodes
	MostNodes    int            `json:"most_nodes"` // further nodes would hold no mail group
	// RoomMessages is how many more messages fit, if they are spread evenly over the groups.
	RoomMessages int64         `json:"room_messages"`
	Plan         *CapacityPlan `json:"plan,omitempty"`
}

// leastCopies is the number of copies that a cluster of one or two nodes keeps after it has grown.
const leastCopies = 3

// CapacityOf calculates the capacity of a cluster, with a plan if l has a rate.
func CapacityOf(s *admin.Status, l Load) Capacity {
	d := Capacity{
		Kind: "Capacity", RoomBytes: math.MaxInt64, BodyBytes: l.BodyBytes,
		MessageBytes: doctor.MessageBytes(l.BodyBytes), MailboxBytes: doctor.MailboxBytes,
	}
	held, copies := map[string]int{}, len(s.Nodes)
	for _, g := range s.Groups {
		if g.Group == 0 {
			continue
		}
		voters := 0
		for _, n := range s.Nodes {
			if slices.Contains(g.Voters, n.Node) {
				held[n.Node]++
				voters++
			}
		}
		d.Groups, copies = d.Groups+1, min(copies, voters)
	}
	d.Copies = max(copies, leastCopies)
	d.MostNodes = d.Groups * d.Copies
	// room is the size of one copy of the messages that fit, and share is the largest part of it on one node.
	room, share := math.Inf(1), 0.0
	for _, n := range s.Nodes {
		if n.Info == nil {
			d.Unknown = append(d.Unknown, n.Node)
			continue
		}
		disk := n.Info.Disk
		node := CapacityNode{n.Node, disk.Total, disk.Live, disk.Room, disk.Growth, disk.TrendMillis / 1000, nil,
			held[n.Node]}
		if s.Full(n.Node) {
			node.RoomBytes, node.DaysLeft = 0, new(0.0)
		} else if days, filling := doctor.DaysLeft(disk); filling {
			node.DaysLeft = new(math.Round(days*10) / 10)
		}
		d.Nodes, d.RoomBytes = append(d.Nodes, node), min(d.RoomBytes, node.RoomBytes)
		if node.Groups > 0 {
			part := float64(node.Groups) / float64(d.Groups)
			room, share = min(room, float64(node.RoomBytes)/part), max(share, part)
		}
	}
	if share == 0 { // No node that holds a mail group has responded.
		room, share = float64(d.RoomBytes), 1
	}
	d.RoomMessages = int64(room / float64(d.MessageBytes))
	if l.Rate > 0 {
		most := l.Bytes() * schema.MaxDiskPerLiveByte
		d.Plan = &CapacityPlan{Bytes: int64(l.Bytes() * share), MostBytes: int64(most * share), Fits: most <= room,
			FullSeconds: int64(room / l.bytesPerSecond()), fitsInOrder: l.Bytes() <= room}
	}
	return d
}

func (d Capacity) Render(p *Page) {
	var rows [][]string
	for _, n := range d.Nodes {
		rows = append(rows, []string{
			n.Node, human.Bytes(n.DiskBytes), human.Bytes(n.LiveBytes), human.Bytes(n.RoomBytes), n.describeWhenFull(),
		})
	}
	for _, node := range d.Unknown {
		rows = append(rows, []string{node, "-", "-", "-", "not reported; may have less space"})
	}
	p.Table([]string{"NODE", "DISK", "MESSAGES", "ROOM", "FULL"}, rows)
	p.Line("a message of %s takes about %s on each node of its group: space for %s more", human.Bytes(d.BodyBytes),
		human.Bytes(d.MessageBytes), human.Count(d.RoomMessages))
	p.Line("a new mailbox with its keys takes about %s on each node of its group", human.Bytes(d.MailboxBytes))
	if len(d.Nodes)+len(d.Unknown) < d.MostNodes {
		p.Line("with %d copies of each mail group, the cluster can grow to %d nodes: sealmq node add NAME=HOST:PORT",
			d.Copies, d.MostNodes)
	} else {
		p.Line("with %d copies of each mail group, more than %d nodes add no space. "+
			"To add groups: sealmq backup restore --groups", d.Copies, d.MostNodes)
	}
	if d.Plan == nil {
		return
	}
	fits := "does not fit"
	if d.Plan.Fits {
		fits = "fits"
	} else if d.Plan.fitsInOrder {
		fits = "may not fit"
	}
	p.Line("the load %s: it takes %s per node, and up to %s if messages are not consumed in order", fits,
		human.Bytes(d.Plan.Bytes), human.Bytes(d.Plan.MostBytes))
	p.Line("if no messages are consumed, sends are rejected after %s", human.Span(d.Plan.FullSeconds))
}

// CapacityNode is the disk usage and forecast of one node.
type CapacityNode struct {
	Node         string   `json:"node"`
	DiskBytes    int64    `json:"disk_bytes"`
	LiveBytes    int64    `json:"live_bytes"`
	RoomBytes    int64    `json:"room_bytes"`
	DailyBytes   int64    `json:"daily_bytes"`
	TrendSeconds int64    `json:"trend_seconds"` // 0 until there is a trend
	DaysLeft     *float64 `json:"days_left"`     // null unless it is filling
	Groups       int      `json:"groups"`        // the mail groups in which it votes
}

// describeWhenFull says when the node's disk is expected to be full.
func (n CapacityNode) describeWhenFull() string {
	switch {
	case n.RoomBytes == 0:
		return "now"
	case n.TrendSeconds == 0:
		return "no trend yet"
	case n.DaysLeft == nil:
		return "not expected, based on the last " + human.Span(n.TrendSeconds)
	}
	return fmt.Sprintf("in %.1f days: %s a day in the last %s", *n.DaysLeft, human.Bytes(n.DailyBytes),
		human.Span(n.TrendSeconds))
}

// CapacityPlan reports whether a planned load fits.
type CapacityPlan struct {
	Bytes     int64 `json:"bytes"`      // on the node with the most groups
	MostBytes int64 `json:"most_bytes"` // if messages are not consumed in order
	Fits      bool  `json:"fits"`       // even then
	// FullSeconds is the time until the cluster refuses sends if no messages are consumed.
	FullSeconds int64 `json:"full_seconds"`

	fitsInOrder bool
}
