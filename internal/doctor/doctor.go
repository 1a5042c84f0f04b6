// Package doctor says what is wrong with a cluster, a host or a mailbox, how it knows, and what to do next.
//
// Gathering and judging are apart. The first only reads; the second is a function of the facts, and asks no clock,
// file or node. The package knows nodes only by what they tell a client.
//
//   - gather.go, gather_host.go, gather_unit.go: facts
//   - kinds.go: everything that can be found
//   - nodes.go, resources.go, certificates.go, access.go, host.go: findings; mailbox.go: why messages wait
//   - cost.go: what messages and mailboxes take of a disk
package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/human"
	"github.com/sealmq/sealmq/internal/pki"
)

// Facts are all that a diagnosis rests on. What was not looked at is zero.
type Facts struct {
	Now time.Time

	Status      *client.Status
	Unreachable error // why there is no status
	Troubled    *client.Survey
	Blocks      []client.Block
	Keys        []client.NodeKeys
	Starts      map[string]string // why it would not start again, by node

	Context      error // why the context file cannot be used
	Host         *Host
	Certificates map[string][]pki.Life // by their files on this host
	Foreign      []ForeignFiles

	Unchecked map[string]string // why, by what cannot be looked at from here
	Failed    map[string]string // why, by what the cluster should have told
}

// Finding is one thing that is wrong, or worth knowing.
type Finding struct {
	Kind
	Subject  string // the node, file, setting or name that it is about, if any
	Evidence string
	Next     string // what to do, with the command
}

type findings []Finding

// add adds a finding with its evidence. The result is good until the next call.
func (all *findings) add(kind Kind, subject, format string, args ...any) *Finding {
	*all = append(*all, Finding{Kind: kind, Subject: subject, Evidence: fmt.Sprintf(format, args...)})
	return &(*all)[len(*all)-1]
}

func (f *Finding) next(format string, args ...any) { f.Next = fmt.Sprintf(format, args...) }

// diagnosis is the findings so far.
type diagnosis struct {
	*Facts
	findings
}

// Diagnose returns what follows from the facts, the worst first.
func Diagnose(f *Facts) []Finding {
	d := &diagnosis{Facts: f}
	if f.Status != nil {
		d.quorum()
		d.links()
		d.zones()
		d.settings()
		d.versions()
		d.starts()
		d.clocks()
		d.resources()
		d.nodeCertificates()
		d.clientCertificates()
		d.backups()
		d.restored()
		d.kit()
		d.oldSecrets()
		d.access()
	}
	d.mailboxes()
	d.thisHost()
	for what, why := range f.Unchecked {
		d.add(notChecked, what, "%s", why).next("when that has changed: sealmq doctor")
	}
	for what, why := range f.Failed {
		d.add(checkFailed, what, "%s", why).next("this says nothing about it; try again: sealmq doctor")
	}
	slices.SortStableFunc(d.findings, func(a, b Finding) int {
		return cmp.Or(cmp.Compare(a.rank, b.rank), cmp.Compare(a.Subject, b.Subject))
	})
	return d.findings
}

// described returns the nodes that have described themselves.
func (d *diagnosis) described() []client.NodeStatus {
	return slices.DeleteFunc(slices.Clone(d.Status.Nodes), func(n client.NodeStatus) bool { return n.Info == nil })
}

func list(items []string) string { return strings.Join(items, ", ") }

func span[T int64 | uint64](millis T) string { return human.Span(int64(millis) / 1000) }

func count(n uint64) string { return human.Count(int64(n)) }

func moment(millis int64) string { return time.UnixMilli(millis).UTC().Format(time.RFC3339) }

// Obstacles returns the problems of a cluster that cannot store messages, and nothing for one that can.
func Obstacles(s *client.Status) []Finding {
	if s.Stores() {
		return nil
	}
	d := &diagnosis{Facts: &Facts{Status: s}}
	d.quorum()
	d.links()
	d.resources()
	return slices.DeleteFunc(d.findings, func(f Finding) bool { return f.Severity != Problem })
}
