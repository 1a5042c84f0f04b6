// Package dev implements the commands that create a cluster: "init", "dev" and "demo".
package dev

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/broker/layout"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/cmd/internal/clidoc"
	"github.com/sealmq/sealmq/cmd/internal/command/node"
	"github.com/sealmq/sealmq/internal/nodeerr"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/internal/sys/shell"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/bundle"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/nodeconfig"
	"github.com/sealmq/sealmq/manage/ops"
	"github.com/sealmq/sealmq/manage/provision"
	"github.com/sealmq/sealmq/manage/tree"
	"github.com/sealmq/sealmq/sidecar"
)

const devHelp = `Starts a development cluster inside this process. The nodes are real nodes that use TLS,
check permissions and encrypt all data. The cluster has three identities:

  you      the default identity for commands, with the admin permission on '>' and
           permission to send to, peek at, inspect and manage every mailbox
  echo     a service that replies with the message that it receives
  admin    an operator, who grants permissions

Add your own services with "sealmq service add", as on a production cluster. Each gets only
the permissions that you name, so a missing one shows here first.

All data is stored in one directory and survives a restart, which also renews certificates
and signed names. Delete the directory to start over. If you have no context yet,
~/.config/sealmq/context.toml is linked to this cluster, so that other commands find it.
The cluster is reachable only from this machine. Press Ctrl-C to stop it.

With --sidecar, the process also serves the HTTP API and the SQS API as the identity you,
and prints commands for curl and Python. See "sealmq sidecar --help".

With --web, it also starts the program sealmq-web, which serves the console to people who
sign in, and prints an invitation for you.`

// devServices are the services of a dev cluster. Commands act as the first one.
var devServices = []provision.Service{
	{Name: tree.Developer, Role: pki.Service, Mailbox: true,
		Grants: []provision.Permission{{Actions: "send,peek,stat,manage,admin", Resource: ">"}}},
	{Name: "echo", Role: pki.Service, Mailbox: true,
		Grants: []provision.Permission{{Actions: "manage", Resource: "echo"}, {Actions: "send", Resource: ">"}}},
}

// NewCommand returns the command "sealmq dev".
func NewCommand(a *cli.App) *cobra.Command {
	d := &dev{App: a}
	c := &cobra.Command{
		Use: "dev", Short: "Start a development cluster on this machine", Long: devHelp, Args: cobra.NoArgs,
	}
	c.Flags().IntVar(&d.nodes, "nodes", 3, "number of nodes")
	c.Flags().StringVar(&d.dir, "data", "sealmq-dev", "`DIR` for all files of the cluster")
	c.Flags().IntVar(&d.port, "port", local.BasePort,
		"client port of the first node, +10 for each further node; 0 picks free ports")
	c.Flags().BoolVar(&d.sidecar.wanted, "sidecar", false, "also start a sidecar, for HTTP and SQS clients")
	c.Flags().IntVar(&d.sidecar.port, "sidecar-port", sidecar.DefaultPort,
		"port of the sidecar; 0 picks a free port, and so does --port 0")
	c.Flags().StringVar(&d.sidecar.token, "sidecar-token", "",
		"use this `TOKEN` instead of a random one, for an application in another container")
	c.Flags().BoolVar(&d.web.wanted, "web", false, "also start sealmq-web, to try the console with sign-in")
	c.Flags().IntVar(&d.web.port, "web-port", defaultWebPort,
		"port of sealmq-web; 0 picks a free port, and so does --port 0")
	c.RunE = func(cmd *cobra.Command, _ []string) error {
		d.web.portGiven = cmd.Flags().Changed("web-port")
		d.sidecar.portGiven = cmd.Flags().Changed("sidecar-port")
		d.nodesGiven, d.portGiven = cmd.Flags().Changed("nodes"), cmd.Flags().Changed("port")
		return d.run(cmd.Context())
	}
	return c
}

type dev struct {
	*cli.App
	nodes, port           int
	nodesGiven, portGiven bool
	dir                   string
	sidecar               sidecarFlags
	web                   devWeb

	logs   []*os.File
	failed chan error
}

func (d *dev) run(ctx context.Context) error {
	ctx, stop := cli.UntilSignal(ctx)
	defer stop()
	err := d.serve(ctx, stop)
	if ctx.Err() != nil && errors.Is(err, context.Canceled) {
		return nil // the user stopped it while it was starting, which is no error
	}
	return err
}

// serve runs the cluster until ctx ends. Then it calls stop, so that a second signal ends the program at once.
func (d *dev) serve(ctx context.Context, stop func()) error {
	began := time.Now()
	d.failed = make(chan error, 16)
	sidecarAddress, err := d.sidecarAddress()
	if err != nil {
		return err
	}
	if err := d.web.prepare(d.dir, d.port == 0); err != nil {
		return err
	}
	cluster, fresh, err := d.cluster(ctx)
	if err != nil {
		return err
	}
	defer d.closeLogs()
	cluster.Logger = d.logger
	cluster.Fatal = func(node string, err error) { d.failed <- fmt.Errorf("%s: %w", node, err) }
	defer cluster.Close()
	if err := tree.MarkDevelopment(d.dir); err != nil {
		return err
	}
	linked := d.link()
	logs := filepath.Join(d.dir, "nodes", "*", "log")
	starting, started := d.watchStart(ctx, logs)
	home, err := d.start(starting, cluster, fresh)
	if failure := started(); failure != nil {
		return failure
	}
	if err != nil {
		return fail.WithHint(err, "check the logs: %s", logs)
	}
	echo, err := startEcho(ctx, home.Context, d.Out)
	if err != nil {
		return err
	}
	defer echo.stop()
	stopClockWatch, err := d.startClockWatch(ctx, home.Context)
	if err != nil {
		return err
	}
	defer stopClockWatch()
	doc, stopSidecar := d.describe(home, fresh, linked, time.Since(began)), func() {}
	if sidecarAddress != "" {
		var running *sidecar.Sidecar
		if running, doc.Sidecar, err = d.startSidecar(sidecarAddress, home.Context); err != nil {
			return err
		}
		stopSidecar = running.Close
	}
	defer stopSidecar()
	if d.web.wanted {
		var stopWeb func()
		starting, started := d.watchStart(ctx, webLog(home.Dir))
		doc.Web, stopWeb, err = d.web.start(starting, home)
		if err == nil {
			defer stopWeb()
		}
		if err := cmp.Or(started(), err); err != nil {
			return err
		}
	}
	if err := d.Out.Document(doc); err != nil {
		return err
	}
	select {
	case err := <-d.failed:
		return fail.NodeEnded(err)
	case <-ctx.Done():
	}
	stop()
	stopSidecar()
	echo.stop()
	stopClockWatch()
	limited, cancel := context.WithTimeout(context.WithoutCancel(ctx), node.StopWithin)
	defer cancel()
	return cluster.Stop(limited)
}

// start starts the nodes, and creates what the services lack.
func (d *dev) start(ctx context.Context, cluster *local.Cluster, fresh bool) (*provision.RunningCluster, error) {
	if !fresh {
		if err := d.keepUp(ctx, cluster); err != nil {
			return nil, err
		}
	}
	return provision.StartCluster(ctx, cluster, "dev", devServices)
}

// cluster creates a cluster in d.dir, or opens the one that is already there.
func (d *dev) cluster(ctx context.Context) (c *local.Cluster, fresh bool, err error) {
	if err = local.CheckEmpty(d.dir); err == nil {
		c, err = provision.NewCluster(
			local.Options{Dir: d.dir, Nodes: d.nodes, Port: d.port, Version: api.BuildVersion().Version}, "data")
		return c, true, err
	}
	if !errors.Is(err, nodeerr.ErrExists) {
		return nil, false, provision.FlagError(err, "data")
	}
	configs, err := files.Glob(d.dir, "nodes/*/config.toml")
	if err != nil || len(configs) == 0 {
		return nil, false, fmt.Errorf("%s %w, and contains no cluster", d.dir, nodeerr.ErrExists)
	}
	if !d.made() {
		return nil, false, &fail.Error{Exit: fail.ExitConflict, Code: "exists",
			Message: d.dir + " contains a cluster that `sealmq dev` did not create",
			Hint: "choose another directory with --data. To start that cluster: sealmq server --config " +
				shell.Quote(configs[0])}
	}
	if d.nodesGiven && d.nodes != len(configs) {
		return nil, false, fail.Usage("%s contains a cluster of %s: omit --nodes, or choose another --data",
			d.dir, api.NodeCount(len(configs)))
	}
	if err := d.renewOwnCertificates(ctx); err != nil { // A configuration with an expired one is refused.
		return nil, false, err
	}
	var nodes []broker.Options
	for _, file := range configs {
		// Settings in the environment are meant for a single node. Here they would change all of them.
		config, err := nodeconfig.Load(file, nil, nil)
		if err == nil {
			err = config.Check()
		}
		if err != nil {
			return nil, false, err
		}
		nodes = append(nodes, config.Options())
	}
	if want := fmt.Sprintf("127.0.0.1:%d", d.port); d.portGiven && d.port != 0 && nodes[0].Client.Address != want {
		return nil, false, fail.Usage("the ports of the cluster in %s are fixed and start at %s: omit --port, "+
			"or choose another --data", d.dir, nodes[0].Client.Address)
	}
	c = local.Open(d.dir, nodes)
	return c, false, d.idle(c)
}

// made reports whether this command created the cluster in d.dir. It creates the identities of its services before that
// of admin (see inhabit). So a cluster that has admin and lacks a service was made by `sealmq init` or the demo.
func (d *dev) made() bool {
	there := func(name string) bool {
		_, err := os.Stat(tree.IdentityDir(d.dir, name))
		return err == nil
	}
	for _, s := range devServices {
		if !there(s.Name) {
			return !there(provision.Admin.Name)
		}
	}
	return true
}

// idle refuses a cluster that is already running, or whose ports another program uses, before anything in it is
// changed.
func (d *dev) idle(c *local.Cluster) error {
	err := c.CheckIdle()
	var port *nodeerr.PortError
	switch {
	case errors.Is(err, broker.ErrInUse):
		return &fail.Error{Exit: fail.ExitConflict, Code: "in_use", Err: err,
			Message: "the cluster in " + d.dir + " is already running",
			Hint: fmt.Sprintf("use it: sealmq --context %s status\nor stop it first. For a second cluster, add "+
				"--data DIR --port 0", shell.Quote(tree.ContextFile(d.dir)))}
	case errors.As(err, &port):
		return &fail.Error{Exit: fail.ExitUsage, Code: "port_taken", Err: err, Message: port.Error(),
			Hint: fmt.Sprintf("the ports of the cluster in %s are fixed: stop the other program, "+
				"or start another cluster with --data DIR --port 0", d.dir)}
	}
	return err
}

// logger writes a node's log into its own file.
func (d *dev) logger(node string) *slog.Logger {
	f, err := os.OpenFile(filepath.Join(tree.NodeDir(d.dir, node), "log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		d.Out.Say("cannot write the log of %s: %v", node, err)
		return slog.New(slog.DiscardHandler)
	}
	d.logs = append(d.logs, f)
	return cli.NewLogger(f, "json", new(slog.LevelVar))
}

func (d *dev) closeLogs() {
	for _, f := range d.logs {
		f.Close()
	}
}

func (d *dev) describe(home *provision.RunningCluster, fresh, linked bool, took time.Duration) api.Dev {
	doc := api.Dev{
		Kind: "Dev", Data: d.dir, Fresh: fresh, Identities: []string{"you", "echo", "admin"}, ReadyMS: api.Millis(took),
		Context: absolute(home.Context), Linked: linked, Next: `sealmq send echo "hello" --reply`,
		Console: "sealmq console",
	}
	for _, n := range home.Nodes {
		doc.Nodes = append(doc.Nodes, n.Options.Client.Address)
	}
	if doc.Link, _ = cli.HomeContext(); !linked {
		doc.Next = `sealmq --context ` + shell.Quote(doc.Context) + ` send echo "hello" --reply`
		doc.Console = "sealmq --context " + shell.Quote(doc.Context) + " console"
	}
	return doc
}

// link makes the context that is about to be written the one that commands use when none is named.
func (d *dev) link() bool {
	linked, err := cli.LinkHomeContext(absolute(tree.ContextFile(d.dir)))
	if err != nil {
		d.Out.Say("cannot make this cluster the default: %v", err)
	}
	return linked
}

func absolute(path string) string {
	if abs, err := filepath.Abs(path); err == nil {
		return abs
	}
	return path
}

// echo is the service that sends every message back.
type echo struct {
	cancel context.CancelFunc
	done   sync.WaitGroup
}

func (e *echo) stop() {
	e.cancel()
	e.done.Wait()
}

// startEcho connects as the identity echo and sends every message in its mailbox back to the sender, byte for byte,
// until it is stopped.
func startEcho(ctx context.Context, contextFile string, out *cli.Output) (*echo, error) {
	ctx, cancel := context.WithCancel(ctx)
	o := client.FromContext(contextFile).As("echo")
	o.OnEvent = func(e client.Event) {
		if e.Kind == client.EventError {
			out.Detail("echo: %v", e.Err)
		}
	}
	c, err := client.Connect(ctx, o)
	if err != nil {
		cancel()
		return nil, err
	}
	e := &echo{cancel: cancel}
	e.done.Go(func() {
		defer c.Close()
		err := c.Subscribe(ctx, "echo", func(ctx context.Context, m *client.Message) error {
			return ops.SendAnswer(ctx, c, m, m.Body)
		})
		if err != nil && ctx.Err() == nil {
			out.Say("echo has stopped: %v", err)
		}
	})
	return e, nil
}

const initHelp = `Creates all files of a new cluster in DIR:

  ca/              the certificate authorities (CAs) and the organisation's key. They
                   can speak for any name, so keep them off the nodes and off workstations
  bundles/         one file for the host of each node
  start-permit     allows the first start of the nodes from their bundles
  nodes/NAME/      configuration, root key, certificates and data directory of a node
  id/admin/        the identity of an operator, who grants permissions
  context.toml     the context for commands, with admin as its identity
  client-ca.crt    the public CA certificate that the context trusts if ca/ is absent
  operator-ca.crt  the public CA certificate for Prometheus and curl

With --nodes, all nodes run on this machine. To run each node on its own host, give
--member once per node. Then run "sealmq node install" with its bundle on each host, and
"sealmq cluster start" here. Clients connect to the member's port, and the other nodes
connect to that port plus one.

Start with three or five nodes, and add more later with "sealmq node add". Mailboxes are
distributed over mail groups (shards). Each group has a copy on every initial node, or on
three of them if there are more than five. It is available while a majority of its copies
are running.

The number of groups limits how far the cluster can grow: G groups with three copies can
use up to 3G nodes, so four groups can use twelve. Adding groups later requires an outage:
see "sealmq backup restore --groups".`

// NewInitCommand returns the command "sealmq init".
func NewInitCommand(a *cli.App) *cobra.Command {
	var o cli.TreeFlags
	var hosts cli.HostFlags
	c := &cobra.Command{
		Use: "init --out DIR", Short: "Create the files of a new cluster",
		Long: initHelp, Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := o.Check(cmd); err != nil {
				return err
			}
			if cmd.Flags().Changed("groups") && o.Groups < 1 { // package local takes 0 for the default
				return cli.FewGroups(o.Groups)
			}
			o.Shared = true
			settings, err := hosts.Read()
			if err != nil {
				return err
			}
			cluster, err := provision.InitCluster(o.Options, settings)
			if err != nil {
				return err
			}
			groups, copies := cluster.Nodes[0].Options.Groups, int(layout.NewCopies(len(cluster.Nodes)))
			a.Out.Say("note: with --groups %d and %d copies of each group, up to %d nodes can share the messages. "+
				"More groups later require a restore", groups, copies, groups*copies)
			if n := len(cluster.Nodes); n > 5 {
				a.Out.Say("note: each mail group has three copies, so it tolerates one node failure. " +
					"To tolerate two, run: sealmq cluster set copies=5")
			} else if n%2 == 0 {
				a.Out.Say("note: a cluster of %d nodes tolerates no more node failures (%d) than a cluster of %d. "+
					"Use three or five", n, n/2-1, n-1)
			}
			d := clidoc.InitOf(cluster, tree.ContextFile(cluster.Dir))
			for i := range o.Members {
				d.Nodes[i].Bundle = bundle.Path(cluster.Dir, d.Nodes[i].Node)
			}
			return a.Out.Document(d)
		},
	}
	o.Add(c)
	c.Flags().IntVar(&o.Groups, "groups", 0, fmt.Sprintf(
		"number of mail groups, 1 to %d; only a restore can raise it (default %d with --nodes, %d with --member)",
		broker.MaxGroups, local.GroupsHere, local.GroupsAcross))
	hosts.Add(c)
	cli.AddKeyFlags(c, &o.Keys)
	c.Flags().BoolVar(&o.ClassicalClients, "classical-clients", false,
		"admit clients without ML-KEM in TLS; message bodies are still sealed with ML-KEM")
	return c
}
