package local

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/internal/nodeerr"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/tree"
)

// Options describes the cluster that Provision creates.
type Options struct {
	Dir         string          // the tree; must not exist, or be an empty directory
	Nodes       int             // the number of nodes on this machine, if Members is empty
	Port        int             // client port of n1, with Nodes; 0 picks free ports
	Members     []broker.Member // the nodes of a cluster on several hosts
	Groups      int             // mail groups; default GroupsHere with Nodes, GroupsAcross with Members
	RaftTimeout time.Duration   // default 1 s with Nodes (500 ms for one node), 2 s with Members
	// JournalBytes limits the size of each node's journal. If it is 0, the limit is a tenth of the disk.
	JournalBytes int64
	// Shared configures the nodes for many services. Nodes allow four times the default number of connections, limit
	// each principal to a quota of 25%, and require a key exchange with ML-KEM.
	Shared bool
	// ClassicalClients keeps Shared from requiring ML-KEM of clients.
	ClassicalClients bool
	// Keys says where the keys of new CAs and of a new organisation are kept.
	Keys ca.KeyChoice
	// OperatorListener makes each node serve metrics and probes, at the port that the [TargetsFile] names.
	OperatorListener bool
	// Unformatted skips creating the data directories, which the nodes then create when they start.
	Unformatted bool
	Version     string
	// Complete, if set, adds more files while the tree still has its temporary name.
	Complete func(*Cluster) error
	// Incarnation is that of a restored cluster, and 0 for a new one.
	Incarnation uint64
}

// OptionError reports an option that prevents a tree from being created.
type OptionError struct {
	Option string // dir, nodes, port, groups or ca
	Value  any
	Reason string
}

func (e *OptionError) Error() string { return fmt.Sprintf("%s %v: %s", e.Option, e.Value, e.Reason) }

const (
	mostNodes = 9
	// GroupsHere is the default number of mail groups for nodes on one machine. There, more leaders would add no
	// hardware, and more logs would split the same messages into smaller entries that rarely share an fsync.
	GroupsHere = 1
	// GroupsAcross is the default number of mail groups for nodes on separate machines, so that each node leads some.
	GroupsAcross = 4
	// timeoutHere is the Raft timeout of nodes that share one machine. A shorter one makes idle nodes cost more.
	timeoutHere = time.Second
	// timeoutAlone is that of a single node, which sends no heartbeats and only waits for it when it starts again.
	timeoutAlone = 500 * time.Millisecond
	// TimeoutAcross is the default Raft timeout for nodes on separate machines, whose disks can stall for longer.
	TimeoutAcross = 2 * time.Second
)

// Provision creates a cluster's tree: CAs, configuration files, root keys, certificates and formatted data directories.
// It does not start the nodes.
func Provision(o Options) (c *Cluster, err error) {
	if err := CheckEmpty(o.Dir); err != nil {
		return nil, err
	}
	if err := o.ApplyDefaults(); err != nil {
		return nil, err
	}
	// A directory that exists may be a mount point, which cannot be replaced. The tree is then made inside it.
	parent, prefix := o.Dir, makingPrefix
	_, missing := files.Stat(o.Dir)
	if missing != nil {
		parent, prefix = filepath.Dir(filepath.Clean(o.Dir)), "."+filepath.Base(o.Dir)+makingPrefix
	}
	if err := durable.MkdirAll(parent, 0o777); err != nil {
		return nil, NewCannotCreateError(o.Dir, err)
	}
	making, err := files.MkdirTemp(parent, prefix+"*") // mode 0700
	if err != nil {
		return nil, NewCannotCreateError(o.Dir, err)
	}
	defer func() {
		if err != nil {
			files.RemoveAll(making)
		}
	}()
	var cluster [16]byte
	rand.Read(cluster[:])
	if err := makeTree(o, making, cluster); err != nil {
		return nil, fmt.Errorf("creating %s: %w", o.Dir, err)
	}
	if missing != nil {
		err = files.Rename(making, o.Dir)
	} else {
		err = moveContentsToParent(making)
	}
	if err == nil {
		err = durable.SyncName(making) // The rename or the moves changed the directory that contained it.
	}
	if err != nil {
		return nil, err
	}
	return o.BuildCluster(cluster), nil
}

// makingPrefix begins the name of the directory in which a tree is made.
const makingPrefix = ".making-"

// moveContentsToParent moves all that a directory holds into its parent, and removes it.
func moveContentsToParent(dir string) error {
	parent := filepath.Dir(dir)
	files.Chmod(parent, 0o700) // fails on a volume of another user; the directories with keys are private in any case
	entries, err := files.ReadDir(dir)
	for _, e := range entries {
		if err == nil {
			err = files.Rename(filepath.Join(dir, e.Name()), filepath.Join(parent, e.Name()))
		}
	}
	if err != nil {
		return err
	}
	return files.Remove(dir)
}

// ApplyDefaults fills in the members, the Raft timeout and the number of groups if they are not set, and validates the
// result.
func (o *Options) ApplyDefaults() (err error) {
	if o.Members == nil {
		if o.Members, err = newLocalMembers(o.Nodes, o.Port); err != nil {
			return err
		}
		if err := o.checkOperatorPorts(); err != nil {
			return err
		}
		if o.Nodes == 1 {
			o.RaftTimeout = cmp.Or(o.RaftTimeout, timeoutAlone)
		}
		o.RaftTimeout = cmp.Or(o.RaftTimeout, timeoutHere)
		o.Groups = cmp.Or(o.Groups, GroupsHere)
	}
	o.RaftTimeout = cmp.Or(o.RaftTimeout, TimeoutAcross)
	o.Groups = cmp.Or(o.Groups, GroupsAcross)
	for _, m := range o.Members {
		address := operatorAddress(m.Client, nil)
		isTaken := func(other broker.Member) bool { return other.Client == address }
		if o.OperatorListener && slices.ContainsFunc(o.Members, isTaken) {
			return &OptionError{"operator-listener", true, m.Node + " would need another node's address " + address +
				"; choose other ports, or add --operator-listener=false"}
		}
	}
	return CheckGroups(o.Groups)
}

// checkOperatorPorts returns an error unless the nodes on this machine can open their operator listeners.
func (o *Options) checkOperatorPorts() error {
	if !o.OperatorListener {
		return nil
	}
	for _, m := range o.Members {
		if err := checkFree(operatorAddress(m.Client, nil), "operator", m.Node); err != nil {
			return err
		}
	}
	return nil
}

// CheckNodes returns an [OptionError] unless a cluster on one machine can have n nodes.
func CheckNodes(n int) error {
	if n < 1 || n > mostNodes {
		return &OptionError{"nodes", n, fmt.Sprintf("a cluster on one machine must have 1 to %d nodes", mostNodes)}
	}
	return nil
}

// CheckGroups returns an [OptionError] unless a cluster can have n mail groups.
func CheckGroups(n int) error {
	if n < 1 || n > broker.MaxGroups {
		return &OptionError{"groups", n, fmt.Sprintf("a cluster must have 1 to %d groups", broker.MaxGroups)}
	}
	return nil
}

// BuildCluster returns the Cluster that the options describe, given its ID. It writes no files.
func (o Options) BuildCluster(cluster [16]byte) *Cluster {
	c := &Cluster{Dir: o.Dir}
	for _, m := range o.Members {
		c.Nodes = append(c.Nodes, newNode(o.Dir, nodeOptions(o, tree.NodeDir(o.Dir, m.Node), m, cluster)))
	}
	return c
}

// NewCannotCreateError returns the error for a directory that cannot be made. It leaves temporary names out of the
// system's error.
func NewCannotCreateError(dir string, err error) error {
	var system *fs.PathError
	if errors.As(err, &system) {
		err = system.Err
	}
	return &OptionError{"dir", dir, "cannot be created: " + err.Error()}
}

// CheckEmpty returns nil if a tree can be created in dir, and [nodeerr.ErrExists] if dir is not empty. It ignores
// lost+found and the leftovers of an interrupted [Provision].
func CheckEmpty(dir string) error {
	entries, err := durable.ReadDir(dir)
	entries = slices.DeleteFunc(entries, func(e fs.DirEntry) bool { return strings.HasPrefix(e.Name(), makingPrefix) })
	if errors.Is(err, fs.ErrNotExist) || err == nil && len(entries) == 0 {
		return nil
	}
	if err != nil {
		return NewCannotCreateError(dir, err)
	}
	return fmt.Errorf("%s %w", dir, nodeerr.ErrExists)
}

// newLocalMembers returns n members on this machine, with their names and addresses.
func newLocalMembers(n, port int) ([]broker.Member, error) {
	if err := CheckNodes(n); err != nil {
		return nil, err
	}
	addresses, err := chooseAddresses(port, n)
	if err != nil {
		return nil, err
	}
	members := make([]broker.Member, n)
	for i, client := range addresses {
		members[i] = memberAt("n"+strconv.Itoa(i+1), client)
	}
	return members, nil
}

// makeTree creates the CAs and the files of all nodes in dir, and then calls o.Complete.
func makeTree(o Options, dir string, cluster [16]byte) error {
	all, err := o.Keys.CreateAuthorities(tree.CADir(dir), cluster)
	if err != nil {
		return err
	}
	for _, m := range o.Members {
		n := nodeOptions(o, tree.NodeDir(dir, m.Node), m, cluster)
		err := WriteNode(n, dir, m, all)
		if err == nil && !o.Unformatted {
			err = broker.Format(n)
		}
		if err != nil {
			return fmt.Errorf("node %s: %w", m.Node, err)
		}
	}
	if o.Complete == nil {
		return nil
	}
	o.Dir = dir
	return o.Complete(o.BuildCluster(cluster))
}

// WriteNode writes all files of a node except its data into a tree, and the tree's .gitignore.
func WriteNode(o broker.Options, treeDir string, m broker.Member, a ca.Authorities) error {
	// A tree has private keys, and is often made in a checkout.
	if err := durable.ReplaceAlone(filepath.Join(treeDir, ".gitignore"), []byte("*\n")); err != nil {
		return err
	}
	dir := tree.NodeDir(treeDir, m.Node)
	return writeNodeFiles(a, tree.CADir(treeDir), dir, o, m, configText(o, dir))
}

// writeNodeFiles writes a node's root key, certificates and configuration into dir. It does not create its data
// directory.
func writeNodeFiles(a ca.Authorities, caDir, dir string, o broker.Options, m broker.Member, config string) error {
	tlsDir := filepath.Join(dir, "tls")
	if err := durable.MkdirAll(tlsDir, 0o700); err != nil {
		return err
	}
	if err := atrest.NewKeyFile(o.RootKey); err != nil {
		return err
	}
	if err := a.IssueNode(caDir, tlsDir, o.Node, uniqueHosts(m.Client, m.Peer)); err != nil {
		return err
	}
	return durable.Replace(filepath.Join(dir, "config.toml"), []byte(config))
}

// SharedConnections is limits.connections for a cluster that several services share. It allows 10,000 services, with
// room for those that reconnect before the node has noticed the end of their old connections.
const SharedConnections = 16_000

// nodeOptions returns the options of a node with the directory dir. The node's config.toml says the same.
func nodeOptions(o Options, dir string, m broker.Member, cluster [16]byte) broker.Options {
	tlsFiles := func(name string) broker.TLSFiles {
		return broker.TLSFiles{
			Cert: filepath.Join(dir, "tls", name+".crt"), Key: filepath.Join(dir, "tls", name+".key"),
			CA: filepath.Join(dir, "tls", name+"-ca.crt"),
		}
	}
	n := broker.Options{
		Node: m.Node, DataDir: filepath.Join(dir, "data"), RootKey: filepath.Join(dir, "root.key"),
		Cluster: cluster, Members: o.Members, Groups: o.Groups, RaftTimeout: o.RaftTimeout, Version: o.Version,
		JournalBytes: o.JournalBytes, Incarnation: max(o.Incarnation, 1),
		Client:   broker.Listen{Address: listenAddress(m.Client), TLS: tlsFiles("client")},
		Peer:     broker.Listen{Address: listenAddress(m.Peer), TLS: tlsFiles("peer")},
		Operator: broker.Listen{TLS: tlsFiles("operator")},
	}
	if o.OperatorListener {
		n.Operator.Address = listenAddress(operatorAddress(m.Client, nil))
	}
	n.ClassicalClients = !o.Shared || o.ClassicalClients
	if o.Shared {
		n.SharePercent, n.Connections = 25, SharedConnections
	}
	n.Client.TLS.OperatorCA = n.Operator.TLS.CA
	return n
}

// listenAddress returns where a node listens that others dial at address. On a host, the host's own name often leads to
// a loopback address. So a node that is dialled by name listens on all addresses of its host.
func listenAddress(address string) string {
	host, port, err := net.SplitHostPort(address)
	if err != nil || net.ParseIP(host) != nil || host == "localhost" {
		return address
	}
	return net.JoinHostPort("", port)
}

// uniqueHosts returns the host parts of some addresses, without duplicates.
func uniqueHosts(addresses ...string) []string {
	var all []string
	seen := map[string]bool{}
	for _, a := range addresses {
		if host, _, err := net.SplitHostPort(a); err == nil && host != "" && !seen[host] {
			seen[host] = true
			all = append(all, host)
		}
	}
	return all
}
