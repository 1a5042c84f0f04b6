package restore

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/sealmq/sealmq/broker"
	noderestore "github.com/sealmq/sealmq/broker/restore"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/sys/shell"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/nodes"
	"github.com/sealmq/sealmq/manage/tree"
)

// listFormerNodes returns the nodes at the time of a backup, sorted. Each is NAME=HOST:PORT, or only the name if the
// backup is from feature level 4. Earlier backups have none.
func listFormerNodes(s *backup.Summary) (nodes []string) {
	if shape := s.Shape(); shape != nil {
		for _, m := range shape.Members {
			quoted := strconv.QuoteToASCII(m.Node + "=" + m.Client)
			nodes = append(nodes, quoted[1:len(quoted)-1])
		}
	} else if s.Setup != nil {
		nodes = slices.Clone(s.Setup.Silent)
		for _, n := range s.Setup.Nodes {
			nodes = append(nodes, n.Node)
		}
	}
	slices.Sort(nodes)
	return nodes
}

// chooseNodes returns the nodes for a restore whose flags name none: those of the backup, or the kit's if the backup
// has no addresses. The warning says so if the two disagree.
func chooseNodes(kit *backup.Kit, s *backup.Summary) (members []broker.Member, warning string, err error) {
	unusable := func(source string, err error) error {
		return fail.WithHint(fail.Usage("the nodes listed in the %s cannot be used: %v", source, err),
			"specify the nodes with --member")
	}
	former := listFormerNodes(s)
	if shape := s.Shape(); shape != nil {
		if members, err = checkMembers(shape); err != nil {
			return nil, "", unusable("backup", err)
		}
		if !slices.Equal(former, slices.Sorted(slices.Values(kit.Members))) {
			warning = fmt.Sprintf("the nodes have changed since the kit was created. A restore creates those of the "+
				"backup, so check that these hosts are yours: %s", strings.Join(former, " "))
		}
		return members, warning, nil
	}
	if members, err = nodes.ParseMembers(kit.Members); err != nil {
		return nil, "", unusable("kit", err)
	}
	isGone := func(m broker.Member) bool { return !slices.Contains(former, m.Node) }
	if former != nil && (len(former) != len(members) || slices.ContainsFunc(members, isGone)) {
		warning = fmt.Sprintf("the cluster had the nodes %s, but backups have their addresses only from feature "+
			"level 5. Without --member, a restore creates those of the kit: %s", strings.Join(former, " "),
			strings.Join(kit.Members, " "))
	}
	return members, warning, nil
}

// checkMembers applies the checks of "sealmq node add" to the nodes of a backup.
func checkMembers(shape *backup.Shape) (members []broker.Member, err error) {
	if len(shape.Members) == 0 {
		return nil, fail.Usage("there are none")
	}
	for _, m := range shape.Members {
		_, badClient := nodes.ParseNode(m.Node + "=" + m.Client)
		_, badPeer := nodes.ParseNode(m.Node + "=" + m.Peer)
		if cmp.Or(badClient, badPeer) != nil {
			return nil, fail.Usage("%+q has an invalid name or address", m)
		}
		if slices.ContainsFunc(members, func(other broker.Member) bool {
			return other.Node == m.Node || other.Client == m.Client || other.Peer == m.Peer
		}) {
			return nil, fail.Usage("the name or an address of %s is used twice", m.Node)
		}
		members = append(members, broker.Member(m))
	}
	return members, nil
}

// adviseOnInstalling says how the nodes get to their hosts. A restore writes no bundles, because neither a backup nor a
// kit has the variables and the allowed addresses that belong in them.
func (j *Job) adviseOnInstalling(c *local.Cluster) {
	j.Say("to install the nodes on their own hosts, write their bundles, and add --with-data for %s: "+
		"sealmq node bundle NAME --ca %s --node-env FILE --allow-address RANGE", c.Nodes[0].Name,
		shell.Quote(tree.CADir(c.Dir)))
}

// chooseNodesAndWarn calls chooseNodes for a backup, and passes its warning on to the operator.
func (j *Job) chooseNodesAndWarn(kit *backup.Kit, b *backup.Opened) ([]broker.Member, error) {
	members, warning, err := chooseNodes(kit, &b.Summary)
	if warning != "" {
		j.Warn("warning: " + warning)
	}
	return members, err
}

// warnOfLostAddresses names the clients to update, unless each former node is known to have kept its address.
func (j *Job) warnOfLostAddresses(former []string, cluster *local.Cluster, restored *noderestore.Restored) {
	isGone := func(entry string) bool {
		return !slices.ContainsFunc(cluster.Nodes[0].Options.Members, func(m broker.Member) bool {
			return m.Node+"="+m.Client == entry
		})
	}
	if j.NewCA || len(former) > 0 && !slices.ContainsFunc(former, isGone) {
		return // With new CAs, all clients get new files anyway.
	}
	clients := append(nodes.ListIssued(tree.CADir(cluster.Dir)), nodes.ListHolders(restored.Certificates)...)
	j.Say("%s", nodes.AdviseOnAddresses("an address that no restored node has", clients))
}
