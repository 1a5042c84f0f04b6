package main

import (
	"encoding/hex"
	"fmt"
	"net"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/local"
	"github.com/sealmq/sealmq/internal/pki"
)

const initHelp = `Creates all files of a new cluster in DIR:

  ca/              the certificate authorities. Their keys can make any identity: keep
                   them off the nodes and off workstations
  nodes/NAME/      configuration, root key, certificates and data directory of a node
  id/admin/        the identity of an operator, who grants rights
  context.toml     the context for commands, as admin
  client-ca.crt    the public certificate that the context trusts where ca/ is absent
  operator-ca.crt  the public certificate that Prometheus and curl trust

With --nodes, all nodes run on this machine. With --member, given once for each node,
each runs on its own host: copy nodes/NAME there, and start "sealmq server" with its
config.toml. Clients connect to the address of a member, and the other nodes to the
port after it.

Use three nodes, or five: the cluster works while more than half of them run. Nodes
cannot be added or removed later. Mailboxes are spread over mail groups, and each
group is led by one node, so that several groups share the work among the nodes.`

func newInit(a *app) *cobra.Command {
	var o treeFlags
	c := &cobra.Command{
		Use: "init --out DIR", Short: "Create the files of a new cluster",
		Long: initHelp, Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := o.check(cmd); err != nil {
				return err
			}
			if cmd.Flags().Changed("groups") && o.Groups < 1 { // package local takes 0 for the default
				return fewGroups(o.Groups)
			}
			o.Shared = true
			cluster, err := provision(o.Options, "out")
			if err != nil {
				return err
			}
			if err := addAdmin(cluster); err != nil {
				return err
			}
			if n := len(cluster.Nodes); n%2 == 0 {
				a.out.say("note: %d nodes survive the loss of %d, no more than %d would, and none can be added later: "+
					"use three or five", n, n/2-1, n-1)
			}
			return a.out.document(describeInit(cluster, local.ContextFile(cluster.Dir)))
		},
	}
	o.add(c)
	c.Flags().IntVar(&o.Groups, "groups", 0, fmt.Sprintf(
		"number of mail groups, 1 to %d, which is final (else %d with --nodes, %d with --member)",
		broker.MaxGroups, local.GroupsHere, local.GroupsAcross))
	return c
}

// treeFlags say where the files of a cluster are made, and for which nodes.
type treeFlags struct {
	local.Options
	members []string
}

func (o *treeFlags) add(c *cobra.Command) {
	c.Flags().StringVar(&o.Dir, "out", "", "`DIR` to create")
	c.Flags().IntVar(&o.Nodes, "nodes", 3, "number of nodes, all on this machine")
	c.Flags().IntVar(&o.Port, "port", local.BasePort,
		"client port of the first node, +10 for each further one; 0 picks free ports")
	c.Flags().StringArrayVar(&o.members, "member", nil,
		"`NAME=HOST:PORT` of a node on its own host; repeat it for each node")
}

func (o *treeFlags) check(cmd *cobra.Command) (err error) {
	if o.Dir == "" {
		return usage("missing --out DIR: where to create the cluster")
	}
	if len(o.members) > 0 && (cmd.Flags().Changed("nodes") || cmd.Flags().Changed("port")) {
		return usage("--member cannot be combined with --nodes or --port")
	}
	o.Version = buildVersion().Version
	o.Members, err = parseMemberFlags(o.members)
	return err
}

// addAdmin adds the first operator to the files of a cluster, and a context that acts as that.
func addAdmin(c *local.Cluster) error {
	if err := makeLocalIdentity(c.Dir, admin.name, admin.role); err != nil {
		return err
	}
	if err := local.WriteTrustFiles(c.Dir); err != nil {
		return err
	}
	return saveContext(local.ContextFile(c.Dir), filepath.Base(c.Dir), admin.name, c)
}

// fewGroups refuses a number of groups below one.
func fewGroups(groups int) error {
	return usage("--groups %d: a cluster has 1 to %d", groups, broker.MaxGroups)
}

// parseMemberFlags reads n1=host:port.
func parseMemberFlags(flags []string) ([]broker.Member, error) {
	var members []broker.Member
	for _, f := range flags {
		node, address, ok := strings.Cut(f, "=")
		host, port, err := net.SplitHostPort(address)
		n, bad := strconv.ParseUint(port, 10, 16)
		if !ok || err != nil || bad != nil || host == "" || n == 0 || n == 1<<16-1 {
			return nil, usage("--member %s: must be NAME=HOST:PORT", f)
		}
		if err := pki.CheckID(node); err != nil {
			return nil, usage("--member %s: the name %v", f, err)
		}
		peer := net.JoinHostPort(host, strconv.FormatUint(n+1, 10))
		for _, m := range members {
			switch {
			case m.Node == node || m.Client == address:
				return nil, usage("--member %s: the name or address is used twice", f)
			case m.Peer == address || m.Client == peer:
				return nil, usage("--member %s: the port collides with %s of %s: a node also uses the port after "+
					"its own", f, m.Client, m.Node)
			}
		}
		members = append(members, broker.Member{Node: node, Client: address, Peer: peer})
	}
	return members, nil
}

type initDoc struct {
	Kind    string     `json:"kind"`
	Cluster string     `json:"cluster"`
	Data    string     `json:"data"`
	Context string     `json:"context"`
	Nodes   []initNode `json:"nodes"`
}

type initNode struct {
	Node   string `json:"node"`
	Client string `json:"client"`
	Peer   string `json:"peer"`
	Config string `json:"config"`
}

func describeInit(c *local.Cluster, context string) initDoc {
	id := c.Nodes[0].Options.Cluster
	d := initDoc{Kind: "Init", Cluster: hex.EncodeToString(id[:]), Data: c.Dir, Context: context}
	for _, m := range c.Nodes[0].Options.Members {
		config := filepath.Join(local.NodeDir(c.Dir, m.Node), "config.toml")
		d.Nodes = append(d.Nodes, initNode{m.Node, m.Client, m.Peer, config})
	}
	return d
}

func (d initDoc) render(p *page) {
	p.line("cluster %s in %s", d.Cluster, d.Data)
	rows := make([][]string, len(d.Nodes))
	for i, n := range d.Nodes {
		rows[i] = []string{n.Node, n.Client, n.Peer, fmt.Sprintf("sealmq server --config %s", n.Config)}
	}
	p.table([]string{"NODE", "CLIENTS", "PEERS", "START IT WITH"}, rows)
	p.line("then:  sealmq --context %s status", d.Context)
}
