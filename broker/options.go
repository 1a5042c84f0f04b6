package broker

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/sealmq/sealmq/broker/internal/bodies"
	"github.com/sealmq/sealmq/broker/internal/datadir"
	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/broker/server"
	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/schema"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/internal/sys/ingress"
	"github.com/sealmq/sealmq/raftlog/journal"
	"github.com/sealmq/sealmq/wire"
)

// Member is one node of the cluster. The configuration of every node lists all members.
type Member = node.Member

// MaxGroups is the maximum number of mail groups in a cluster.
const MaxGroups = node.MaxGroups

// TLSFiles contains the paths of one listener's PEM files. The listener accepts certificates issued by CA. The client
// listener also accepts certificates issued by OperatorCA.
type TLSFiles struct {
	Cert, Key, CA, OperatorCA string
}

// Listen configures the address, the TLS files and the allow-list of a listener.
type Listen struct {
	Address   string // host:port; if empty, the operator listener is disabled
	Advertise string // address that this node gives to clients, if it differs from the one in Members
	TLS       TLSFiles
	Ingress   ingress.Policy
}

// Options is the configuration of a node. Options are local and are not replicated. Every setting that determines what
// happens to a message is part of the replicated commands instead.
type Options struct {
	Node    string   // name of this node; must be in Members
	Zone    string   // optional failure domain, such as a rack or an availability zone
	DataDir string   // data directory; package node describes its contents
	RootKey string   // path of a key file, passphrase:PATH or exec:PATH; must be outside DataDir
	Cluster [16]byte // cluster ID, chosen at random when the cluster is created
	Members []Member
	Groups  int // number of mail groups, fixed when the cluster is created
	// Incarnation distinguishes a restored cluster from the original. The default is 1, and each restore changes it.
	Incarnation uint64

	// OldRootKey, if set, is tried when RootKey does not decrypt the data directory. NextRootKey is called when an
	// operator rotates the root key. It returns the new key and the key to replace. By default these are RootKey and
	// OldRootKey.
	OldRootKey  string
	NextRootKey func() (root, old string, err error)

	// Posture, if set, checks the security of the node's configuration and host whenever an operator asks.
	Posture func() wire.Posture

	// Program, if set, lets operators restart the node.
	Program server.Program

	Client, Peer, Operator Listen
	// These listeners, if set, are used instead of binding Address. Open takes ownership of them.
	ClientListener, PeerListener, OperatorListener net.Listener

	RaftTimeout         time.Duration // Raft heartbeat, election and lease timeout; default 2 s
	JournalSegmentBytes int64         // size of a journal segment; default 32 MiB
	JournalBytes        int64         // size limit of the journal; if 0, JournalPercent applies
	JournalPercent      int           // size limit of the journal, in percent of the disk; default 10
	JournalGrace        time.Duration // how long entries are kept for a node that is down; default 10 minutes
	BodyBytes           int           // maximum size of a message body; default 1 MiB
	Connections         int           // maximum number of client connections; default 1,000
	MemoryBytes         int64         // memory for caches and requests in flight; default 256 MiB
	Mailboxes           int           // maximum number of mailboxes in the cluster; default 4,000,000
	// SharePercent is the quota of one principal, as a percentage of each limit. By default a principal gets 25%, and
	// may use more while capacity is free.
	SharePercent int

	// ClassicalClients admits clients whose TLS key exchange does not include ML-KEM. HybridOperators requires ML-KEM
	// on the operator listener too. Many metrics scrapers and versions of curl do not support it.
	ClassicalClients, HybridOperators bool

	// MetricsMailboxes has the patterns of the mailboxes that get metrics of their own. MaxMetricsMailboxes limits the
	// number of these mailboxes; the default is 200.
	MetricsMailboxes    []string
	MaxMetricsMailboxes int

	// LogFormat is "text" or "json" if the format of Logger was set explicitly. It is only recorded in backups.
	LogFormat string

	LogNames bool         // whether log lines may contain mailbox and principal names
	Logger   *slog.Logger // default slog.Default()
	Version  string       // version of the program, shown in the log and in the cluster status

	// JournalFS, if set, wraps the journal's file system. Benchmarks use it to measure the cost of encryption and
	// fsync. It is not available in the configuration file.
	JournalFS func(journal.FS) journal.FS

	// Fatal is called once, with the error that stops the node: the first failed write or fsync of the journal or a
	// store, [ErrNeedsSeed], or another unrecoverable error. The process must then exit, because the node's state can
	// no longer be trusted. The default logs the error and exits with status 1.
	Fatal func(error)

	// Testing is for SealMQ's own tests. No setting, flag or environment variable changes it.
	Testing Testing
}

// Testing contains the hooks that package clustertest needs to inject faults and to inspect a node. A zero field has no
// effect.
type Testing struct {
	node.Testing
	KeyedBytes       int64                                 // memory for idempotency keys, instead of MemoryBytes
	MailboxBytes     int64                                 // memory for each group's cache of mailboxes
	CertificatesLook time.Duration                         // interval between checks of the certificates
	FileLimit        func() int                            // replaces the process's limit on open files
	WrapMail         func(server.Mail) server.Mail         // wraps each mail group that the server uses
	Inspect          func(*node.Node, prometheus.Gatherer) // called once, before the node starts its groups
}

const (
	defaultRaftTimeout  = 2 * time.Second
	defaultConnections  = 1000
	defaultMailboxes    = 4_000_000
	defaultMemoryBytes  = 256 << 20
	defaultSegmentBytes = 32 << 20
	defaultPercent      = 10
	defaultGrace        = 10 * time.Minute
	minGrace            = time.Second
	minSegmentBytes     = 64 << 10
	maxSegmentBytes     = schema.MaxSegmentBytes
	// minMemoryBytes is what a node needs for one entry of each group, a few large frames and its caches.
	minMemoryBytes = 32 << 20
	minRaftTimeout = 20 * time.Millisecond
)

// Check reports problems that would prevent a node from serving with these options: an invalid option, a certificate
// that has expired or belongs to another node, or an unusable root key. The error is a *ConfigError, a *KeyError, or
// several of them joined. Check does not read the data directory.
func (o Options) Check() error {
	outOfDate, err := o.checkFiles()
	return errors.Join(outOfDate, err)
}

// checkFiles is Check with a separate error for certificates that are out of date, with which a node still starts.
func (o Options) checkFiles() (outOfDate, err error) {
	if err := o.fillAndValidate(); err != nil {
		return nil, err
	}
	ids, err := loadIdentities(&o)
	if err == nil {
		outOfDate = ids.checkValidity()
	}
	if _, keyErr := atrest.OpenRoot(o.RootKey); keyErr != nil {
		err = errors.Join(err, &KeyError{Path: o.RootKey, Err: keyErr})
	}
	return outOfDate, err
}

// fillAndValidate sets defaults and refuses options that cannot work.
func (o *Options) fillAndValidate() error {
	o.RaftTimeout = cmp.Or(o.RaftTimeout, defaultRaftTimeout)
	o.Connections = cmp.Or(o.Connections, defaultConnections)
	o.Mailboxes = cmp.Or(o.Mailboxes, defaultMailboxes)
	o.MemoryBytes = cmp.Or(o.MemoryBytes, defaultMemoryBytes)
	o.BodyBytes = cmp.Or(o.BodyBytes, wire.BodyBytes)
	o.JournalSegmentBytes = cmp.Or(o.JournalSegmentBytes, defaultSegmentBytes)
	o.JournalPercent = cmp.Or(o.JournalPercent, defaultPercent)
	o.JournalGrace = cmp.Or(o.JournalGrace, defaultGrace)
	o.MaxMetricsMailboxes = cmp.Or(o.MaxMetricsMailboxes, DefaultMetricsMailboxes)
	if o.Logger == nil {
		o.Logger = slog.Default()
	}
	if o.Fatal == nil {
		log := o.Logger
		o.Fatal = func(err error) {
			log.Error("fatal error; exiting", "err", err)
			os.Exit(1)
		}
	}
	switch {
	case pki.CheckID(o.Node) != nil:
		return &ConfigError{Option: "node", Reason: pki.CheckID(o.Node).Error()}
	case o.Zone != "" && wire.CheckPrincipal(o.Zone) != nil:
		return &ConfigError{Option: "zone", Reason: "must be an ASCII name without spaces, such as eu-west-1a"}
	case o.DataDir == "":
		return &ConfigError{Option: "data", Reason: "a directory is required"}
	case o.RootKey == "":
		return &ConfigError{Option: "root_key", Reason: "a key file is required"}
	case o.Cluster == [16]byte{}:
		return &ConfigError{Option: "cluster.id", Reason: "a cluster id is required"}
	case o.Groups < 1 || o.Groups > node.MaxGroups:
		return &ConfigError{Option: "cluster.groups",
			Reason: fmt.Sprintf("%d is out of range; must be from 1 to %d", o.Groups, node.MaxGroups)}
	case o.BodyBytes < 1 || o.BodyBytes > wire.BodyBytes:
		return &ConfigError{Option: "limits.body", Reason: fmt.Sprintf("%d is out of range; must be from 1 to %d bytes",
			o.BodyBytes,
			wire.BodyBytes)}
	case o.Connections < 1:
		return &ConfigError{Option: "limits.connections", Reason: "must be at least 1"}
	case o.Mailboxes < 1:
		return &ConfigError{Option: "limits.mailboxes", Reason: "must be at least 1"}
	case o.SharePercent < 0 || o.SharePercent > 100:
		return &ConfigError{Option: "limits.share", Reason: "must be auto, or from 1% to 100%"}
	case o.MemoryBytes < minMemoryBytes:
		return &ConfigError{Option: "limits.memory", Reason: "must be at least 32MiB"}
	case o.RaftTimeout < minRaftTimeout:
		return &ConfigError{Option: "raft.timeout", Reason: "must be at least " + minRaftTimeout.String()}
	case o.JournalSegmentBytes < minSegmentBytes || o.JournalSegmentBytes > maxSegmentBytes:
		return &ConfigError{Option: "journal.segment", Reason: "must be from 64KiB to 1GiB"}
	case o.JournalBytes != 0 && o.JournalBytes < bodies.LeastSegments*o.JournalSegmentBytes:
		return &ConfigError{Option: "journal.max", Reason: fmt.Sprintf("must be at least %d times journal.segment",
			bodies.LeastSegments)}
	case o.JournalPercent < 1 || o.JournalPercent > 100:
		return &ConfigError{Option: "journal.max", Reason: "must be from 1% to 100%"}
	case o.JournalGrace < minGrace:
		return &ConfigError{Option: "journal.grace", Reason: "must be at least " + minGrace.String()}
	case o.Client.Advertise != "" && wire.CheckPrincipal(o.Client.Advertise) != nil:
		return &ConfigError{Option: "client.advertise", Reason: "is not a valid address"}
	}
	if err := cmp.Or(o.checkMembers(), o.checkMetrics()); err != nil {
		return err
	}
	if _, path := atrest.SplitSource(o.RootKey); isInsideDir(path, o.DataDir) {
		return &ConfigError{Option: "root_key",
			Reason: "must be outside the data directory, or every copy of the data would include its key"}
	}
	return nil
}

// listensBySection returns the configuration of each listener by its section.
func (o *Options) listensBySection() map[string]Listen {
	return map[string]Listen{"client": o.Client, "peer": o.Peer, "operator": o.Operator}
}

// addressLists returns the allow-lists and the lists of proxies that are set.
func (o *Options) addressLists() (set []wire.NodeSetting) {
	for _, section := range []string{"client", "peer", "operator"} {
		policy := o.listensBySection()[section].Ingress
		if len(policy.Allow) > 0 {
			set = append(set, wire.NodeSetting{Key: section + ".allow", Value: policy.Allow.String()})
		}
		if len(policy.Proxies) > 0 {
			set = append(set, wire.NodeSetting{Key: section + ".proxies", Value: policy.Proxies.String()})
		}
	}
	return set
}

// checkMembers validates cluster.members: the names must be valid and unique, each needs both addresses, and this node
// must be listed.
func (o *Options) checkMembers() error {
	nodes := map[string]bool{}
	for _, m := range o.Members {
		switch {
		case pki.CheckID(m.Node) != nil:
			return &ConfigError{Option: "cluster.members", Reason: pki.CheckID(m.Node).Error()}
		case nodes[m.Node]:
			return &ConfigError{Option: "cluster.members", Reason: fmt.Sprintf("%q is listed twice", m.Node)}
		case wire.CheckPrincipal(m.Peer) != nil || wire.CheckPrincipal(m.Client) != nil:
			return &ConfigError{Option: "cluster.members", Reason: fmt.Sprintf("%q needs both a peer and a client "+
				"address", m.Node)}
		}
		nodes[m.Node] = true
	}
	if !nodes[o.Node] {
		return &ConfigError{Option: "cluster.members", Reason: fmt.Sprintf("does not include this node, %q", o.Node)}
	}
	return nil
}

// isInsideDir reports whether a file lies in a directory, however the two paths are written.
func isInsideDir(file, dir string) bool {
	inside, err := filepath.Rel(realPath(dir), realPath(file))
	return err == nil && filepath.IsLocal(inside)
}

// realPath returns the absolute path, with links resolved as far as the path exists.
func realPath(path string) string {
	path, err := filepath.Abs(path)
	if err != nil {
		return path
	}
	if real, err := files.EvalSymlinks(path); err == nil {
		return real
	}
	if parent := filepath.Dir(path); parent != path {
		if _, err := files.Lstat(path); err != nil {
			return filepath.Join(realPath(parent), filepath.Base(path))
		}
	}
	return path
}

// nodeOptions returns the options for package node.
func (o *Options) nodeOptions() node.Options {
	return node.Options{
		Config: o.dirConfig(), Zone: o.Zone, NextRootKey: o.NextRootKey, RaftTimeout: o.RaftTimeout,
		JournalBytes: o.JournalBytes, JournalPercent: o.JournalPercent, JournalGrace: o.JournalGrace,
		Memory: o.nodeMemory(), Alike: o.alikeSettings(), Fatal: o.Fatal, Testing: o.Testing.Testing,
	}
}

// dirConfig returns the options that concern the node's data directory.
func (o *Options) dirConfig() datadir.Config {
	return datadir.Config{
		Node: o.Node, DataDir: o.DataDir, Cluster: o.Cluster, Incarnation: o.Incarnation, Members: o.Members,
		Groups: o.Groups, RootKey: o.RootKey, OldRootKey: o.OldRootKey, JournalSegmentBytes: o.JournalSegmentBytes,
		JournalFS: o.JournalFS, RowCacheBytes: o.rowCacheBytes(), Logger: o.Logger,
	}
}
