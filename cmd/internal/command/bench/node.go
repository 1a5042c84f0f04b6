package bench

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/bench"
	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/cmd/internal/command/node"
	"github.com/sealmq/sealmq/internal/sys/network"
	"github.com/sealmq/sealmq/manage/fail"
)

// newNode returns the hidden command that runs nodes for benchmarks that profile them or change them.
func newNode(a *cli.App) *cobra.Command {
	var n benchNode
	c := &cobra.Command{
		Use: "node --config FILE", Short: "Run a node of a benchmark", Args: cobra.NoArgs, Hidden: true,
		Long: `Runs a node for benchmarks that profile it, count its allocations or change its layers. With
--layers, the node creates its own data directory, which must not contain data, and deletes
it on exit. This prevents running such a node on real data.`,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			defer func() { err = errors.Join(err, n.forget()) }()
			return node.Serve(cmd.Context(), a, n.config, n.change)
		},
	}
	f := c.Flags()
	f.StringVar(&n.config, "config", "", "configuration `FILE`")
	f.StringVar(&n.profiler.Dir, "profile", "", "`DIR` for profiles")
	f.StringVar(&n.socket, "socket", "", "socket `FILE` through which profiling is started and allocations are read")
	f.StringSliceVar(&n.layers, "layers", nil,
		"`NAMES` of the layers to apply twice or disable: "+strings.Join(nodeLayers, ", "))
	return c
}

// nodeLayers are the layers that a node can leave out or do twice.
var nodeLayers = []string{layerTLS, layerAtRest, layerFsync}

const (
	layerTLS    = "tls"
	layerAtRest = "at-rest"
	layerFsync  = "fsync"
)

type benchNode struct {
	config, socket string
	profiler       bench.Profiler
	layers         []string
	made           string // the data directory, if this process made it
}

// change applies the flags to a node's options.
func (n *benchNode) change(o *broker.Options) (err error) {
	if n.socket != "" {
		n.profiler.Name = o.Node
		if err := n.profiler.Serve(n.socket); err != nil {
			return err
		}
	}
	for _, l := range n.layers {
		if !slices.Contains(nodeLayers, l) {
			return fail.Usage("--layers %s: the layers are %s", l, strings.Join(nodeLayers, ", "))
		}
		switch l {
		case layerTLS:
			if o.ClientListener, err = listenAgain(o.Client.Address); err == nil {
				o.PeerListener, err = listenAgain(o.Peer.Address)
			}
		case layerAtRest:
			o.JournalFS = bench.AtRestAgain
		case layerFsync:
			o.JournalFS = bench.Unsynced
		}
		if err != nil {
			return err
		}
	}
	if len(n.layers) == 0 {
		return nil
	}
	for _, m := range o.Members {
		if host, _, err := net.SplitHostPort(m.Client); err != nil || !net.ParseIP(host).IsLoopback() {
			return fail.Usage("--layers requires a cluster on one machine, but %s is at %s", m.Node, m.Client)
		}
	}
	if err := broker.Format(*o); err != nil {
		return fmt.Errorf("a node with --layers must create its own data directory: %w", err)
	}
	n.made = o.DataDir
	return nil
}

func listenAgain(address string) (net.Listener, error) {
	l, err := network.Listen(address)
	if err != nil {
		return nil, err
	}
	return bench.TLSAgain(l), nil
}

// forget deletes the data directory that this process made.
func (n *benchNode) forget() error {
	if n.made == "" {
		return nil
	}
	return os.RemoveAll(filepath.Clean(n.made))
}
