// Package doctor diagnoses problems with a cluster, a host or a mailbox. Each finding has evidence and advice.
//
// Gathering [Facts] is separate from diagnosing them. Gathering only reads, and uses the client API to query nodes.
// [Diagnose] is a pure function of the facts: it reads no clock, file or node.
//
// A caller begins with [NewFacts], fills them with [Facts.AskCluster] and the Read methods, and calls Diagnose. That
// runs the check methods of a diagnosis, each of which adds findings of a [Kind], and sorts the result by the order of
// the kinds. A query that fails does not end the diagnosis, but becomes a finding too. [Explain] does the same for the
// facts of one [Mailbox], and keeps its findings in the order in which it adds them.
//
// The package has no locks.
package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/human"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
)

// Facts are the input of a diagnosis. Fields that were not checked have their zero value.
type Facts struct {
	Now time.Time

	Status      *admin.Status
	Unreachable error // why Status is nil
	Outage      error // the first failed query that shows a group to be out of service
	Troubled    *client.Survey
	Growing     []client.Condition // mailboxes that are refused for their growth, the largest first
	Blocks      []admin.Block
	Keys        []admin.NodeKeys
	Starts      map[string]string // by node: why the node would fail to restart

	Layout      *admin.Layout // nil if it is unknown
	Undestroyed []string      // nodes that were forced out, and whose disks may be readable
	Checks      []client.MailboxCheck
	OwnName     OwnName
	Overdue     []*org.Statement // in use, due for renewal, and not meant to expire

	Security *Security // nil unless a security audit was requested
	Web      *Web

	Context      error // why the context file cannot be used
	Host         *Host
	Certificates map[string][]pki.Life // by file path on this host
	Foreign      []ForeignFiles

	Unchecked map[string]string // by subject: why it cannot be checked from here
	Failed    map[string]string // by subject: why the query to the cluster failed
}

// Finding is one problem, warning or note.
type Finding struct {
	Kind
	Subject  string // the affected node, file, setting or name, if any
	Evidence string
	Next     string // the recommended action, including the command to run
}

type findings []Finding

// add appends a finding with formatted evidence. The returned pointer is valid only until the next call.
func (all *findings) add(kind Kind, subject, format string, args ...any) *Finding {
	*all = append(*all, Finding{Kind: kind, Subject: subject, Evidence: fmt.Sprintf(format, args...)})
	return &(*all)[len(*all)-1]
}

// advise sets the finding's recommended action to a formatted text.
func (f *Finding) advise(format string, args ...any) { f.Next = fmt.Sprintf(format, args...) }

// diagnosis has the facts, and the findings that its check methods have derived from them so far.
type diagnosis struct {
	*Facts
	findings
}

// Diagnose returns the findings that follow from the facts, the most severe first.
func Diagnose(f *Facts) []Finding {
	d := &diagnosis{Facts: f}
	if f.Status != nil {
		d.checkQuorum()
		d.checkPeerLinks()
		d.checkLostNodes()
		d.checkSenderNames()
		d.checkZones()
		d.checkLeaderZone()
		d.checkSettings()
		d.checkVersions()
		d.checkNextStarts()
		d.checkClocks()
		d.checkResources()
		d.checkNodeCertificates()
		d.checkClientCertificates()
		d.checkBackups()
		d.checkUnfinishedRestore()
		d.checkRecoveryKit()
		d.checkOldSecrets()
		d.checkFormerDestination()
		d.checkRecentBlocks()
	} else if f.Outage != nil {
		d.add(notServed, "", "%s", errorWithoutHint(f.Outage)).advise("ask an operator to run: sealmq doctor")
	}
	if f.Security != nil {
		d.checkSecurity()
	}
	if f.Web != nil {
		d.checkWebStart(f.Web)
		d.checkFirewall(f.Web)
		d.checkSignInProvider(f.Web)
	}
	d.checkOwnName(f.OwnName)
	d.escalateOwnName()
	d.checkOverdueStatements()
	d.reportRehearsedSends()
	d.checkMailboxes()
	d.checkThisHost()
	for what, why := range f.Unchecked {
		next := "once that is resolved, run again: sealmq doctor"
		if strings.HasSuffix(why, isNoOperator) {
			next = "this is normal for a service. To check the nodes too, ask an operator to run: sealmq doctor"
		} else if why == needsOperator || strings.HasPrefix(why, string(client.CodePermissionDenied)) {
			next = "to include this check, ask an operator to run: sealmq doctor"
		}
		d.add(notChecked, what, "%s", why).advise("%s", next)
	}
	for what, why := range f.Failed {
		d.add(checkFailed, what, "%s", why).advise("the result of this check is unknown; try again: sealmq doctor")
	}
	slices.SortStableFunc(d.findings, func(a, b Finding) int {
		return cmp.Or(cmp.Compare(a.rank, b.rank), cmp.Compare(a.Subject, b.Subject))
	})
	return d.findings
}

// nodesWithInfo returns the nodes that have reported their details, so that their Info is not nil.
func (d *diagnosis) nodesWithInfo() []admin.NodeStatus {
	return slices.DeleteFunc(slices.Clone(d.Status.Nodes), func(n admin.NodeStatus) bool { return n.Info == nil })
}

func joinList(items []string) string { return strings.Join(items, ", ") }

// formatSpan formats a duration in milliseconds for people, to whole seconds.
func formatSpan[T int64 | uint64](millis T) string { return human.Span(int64(millis) / 1000) }

func formatCount(n uint64) string { return human.Count(int64(n)) }

// formatTime formats a time in Unix milliseconds as RFC 3339 in UTC.
func formatTime(millis int64) string { return time.UnixMilli(millis).UTC().Format(time.RFC3339) }

// Obstacles returns the problems that prevent a cluster from storing messages, or nil if it can store them.
func Obstacles(s *admin.Status) []Finding {
	if s.Stores() {
		return nil
	}
	d := &diagnosis{Facts: &Facts{Status: s}}
	d.checkQuorum()
	d.checkPeerLinks()
	d.checkResources()
	return slices.DeleteFunc(d.findings, func(f Finding) bool { return f.Severity != Problem })
}
