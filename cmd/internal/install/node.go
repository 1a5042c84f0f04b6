package install

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/manage/bundle"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/nodeconfig"
)

// The packaged unit of a node, which has a user of the same name, and its directories.
const nodeUnit, nodeConfigDir, nodeStateDir = "sealmq", "/etc/sealmq", "/var/lib/sealmq"

// Node installs a bundle.
type Node struct {
	Bundle  *bundle.Bundle
	Dir     string   // if set, everything goes there, and neither owners nor systemd are involved
	RootKey string   // the setting root_key; by default a new key is created
	Allow   []string // public addresses that the unit may reach, in place of the bundle's
	Say     func(format string, args ...any)
}

func (n *Node) path(name string) string { return filepath.Join(cmp.Or(n.Dir, nodeConfigDir), name) }

// Install writes what is missing or outdated, starts the unit, and returns the node's configuration. A node without
// data is left waiting: see [broker.AwaitData].
func (n *Node) Install(ctx context.Context) (*nodeconfig.Config, error) {
	if err := checkRanges(n.Allow); err != nil {
		return nil, err
	}
	if err := n.makeDirs(); err != nil {
		return nil, err
	}
	config, err := n.checkBundle(ctx)
	if err != nil {
		return nil, err
	}
	if err := n.writeFiles(); err != nil {
		return nil, err
	}
	if file := n.path(bundle.ConfigFile); !exists(file) {
		if err := durable.Replace(file, []byte(config)); err != nil {
			return nil, err
		}
	}
	c, err := nodeconfig.Load(n.path(bundle.ConfigFile), os.Environ(), nil)
	if err != nil {
		return nil, err
	}
	if n.RootKey != "" && n.RootKey != c.Text("root_key") {
		return nil, fail.Exists("--root-key: the node already has the root key "+c.Text("root_key"),
			"to change it, see: sealmq key rotate --help")
	}
	if err := n.prepareEmptyDisk(c.Path("data")); err != nil {
		return nil, err
	}
	if err := n.takeRestoredData(ctx, c); err != nil || n.Dir != "" {
		return c, err
	}
	credential := nodeconfig.CredentialName(c.Text("root_key"))
	if err := cmp.Or(loadCredential(credential), n.allowAddresses(c.Options().Members)); err != nil {
		return nil, err
	}
	if file := n.path(bundle.EnvFile); exists(file) {
		if err := writeDropIn(nodeUnit, "sealmq-environment", "EnvironmentFile=-"+file); err != nil {
			return nil, err
		}
	}
	return c, controlUnit(nodeUnit, "enable --now "+nodeUnit)
}

// prepareEmptyDisk makes a node without data wait. Such a node knows only the members in its configuration, so it also
// gets those of the bundle.
func (n *Node) prepareEmptyDisk(data string) error {
	if err := broker.MarkWaiting(data); err != nil || !broker.IsWaiting(data) {
		return err
	}
	before, err := os.ReadFile(n.path(bundle.ConfigFile))
	after := n.Bundle.AddMembersTo(string(before))
	if err != nil || after == string(before) {
		return err
	}
	n.Say("the bundle's nodes were added to cluster.members. If the node is already waiting, restart it")
	return durable.Replace(n.path(bundle.ConfigFile), []byte(after))
}

func (n *Node) makeDirs() error {
	if n.Dir != "" {
		return durable.MakeDir(n.Dir)
	}
	owner, err := findAccount(nodeUnit)
	if err != nil {
		return fail.Advise(err, "install the package, and run this as root. To do without systemd, add --dir DIR")
	}
	// A new disk that is mounted for the data belongs to root.
	data := filepath.Join(nodeStateDir, "data")
	if info, err := os.Lstat(data); err == nil && info.IsDir() {
		if err := os.Lchown(data, owner.uid, owner.gid); err != nil {
			return err
		}
	}
	return cmp.Or(owner.claimDir(nodeConfigDir), owner.claimDir(nodeStateDir))
}

// checkBundle refuses a bundle that does not belong here. For a new node, it then creates the root key, and returns the
// text of the configuration.
func (n *Node) checkBundle(ctx context.Context) (config string, err error) {
	if name := os.Getenv("SEALMQ_NODE"); name != "" && name != n.Bundle.Name.ID {
		return "", n.refuse("SEALMQ_NODE is " + name)
	}
	trial := n.path(".installing")
	defer os.RemoveAll(trial)
	bundled, err := n.unpack(trial)
	if err != nil {
		return "", err
	}
	if err := n.checkInstalled(bundled.Options()); err != nil || exists(n.path(bundle.ConfigFile)) {
		return "", err
	}
	if err := broker.CheckNewHost(ctx, bundled.Options()); err != nil {
		return "", n.refuse(err.Error())
	}
	config, data := n.Bundle.Files[bundle.ConfigFile], bundled.Text("data")
	if n.Dir == "" && !filepath.IsAbs(data) {
		data = filepath.Join(nodeStateDir, data)
		config = withSetting(config, "data", data)
	} else if !filepath.IsAbs(data) {
		data = n.path(data)
	}
	if has, err := broker.HasData(data); err != nil {
		return "", err
	} else if has {
		return "", fail.Exists(data+" has data, but there is no "+n.path(bundle.ConfigFile),
			"put the configuration of that data back, or move the data aside")
	}
	return n.provideRootKey(config)
}

// unpack writes the bundle into a scratch directory, and reads its configuration.
func (n *Node) unpack(dir string) (*nodeconfig.Config, error) {
	if err := cmp.Or(os.RemoveAll(dir), os.MkdirAll(filepath.Join(dir, "tls"), 0o700)); err != nil {
		return nil, err
	}
	for name, text := range n.Bundle.Files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			return nil, err
		}
	}
	return readWithoutKeys(filepath.Join(dir, bundle.ConfigFile), os.Environ())
}

func readWithoutKeys(file string, environment []string) (*nodeconfig.Config, error) {
	return nodeconfig.Read(file, environment, map[string]string{"root_key": "file:-", "old_root_key": ""})
}

// checkInstalled returns an error if the host has the configuration or a key of another node.
func (n *Node) checkInstalled(bundled broker.Options) error {
	if file := n.path(bundle.ConfigFile); exists(file) {
		c, err := readWithoutKeys(file, nil)
		if err != nil {
			return err
		}
		if o := c.Options(); o.Cluster != bundled.Cluster || o.Node != bundled.Node {
			return n.refuse(fmt.Sprintf("%s is for node %s of cluster %x", file, o.Node, o.Cluster))
		} else if o.Incarnation != bundled.Incarnation {
			return fail.Advise(n.refuse("a restore lies between the bundle and "+file),
				"if this host has the node from before the restore, stop it, and move %s and %s aside",
				n.path(""), o.DataDir)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(n.Bundle.Files)) {
		if !strings.HasSuffix(name, ".key") || !exists(n.path(name)) {
			continue
		}
		if have, err := os.ReadFile(n.path(name)); err != nil {
			return err
		} else if string(have) != n.Bundle.Files[name] {
			return fail.Advise(n.refuse(n.path(name)+" is another key"), "after sealmq renew --new-keys, move %s "+
				"aside. If a removed node has left these files, also move its configuration and data", n.path("tls"))
		}
	}
	return nil
}

func (n *Node) refuse(reason string) error {
	return fail.Exists(fmt.Sprintf("the bundle of node %s of cluster %x does not belong here: %s", n.Bundle.Name.ID,
		n.Bundle.Name.Cluster, reason), "nothing was changed. Install each bundle on the host of its own node")
}

// writeFiles writes the files that are missing or outdated, except for the configuration.
func (n *Node) writeFiles() error {
	if err := durable.MakeDir(n.path("tls")); err != nil {
		return err
	}
	for name, text := range n.Bundle.Files {
		if name == bundle.ConfigFile || name == bundle.EnvFile && n.Dir != "" || !n.isOutdated(name) {
			continue
		}
		if before, _ := os.ReadFile(n.path(name)); name == bundle.EnvFile && string(before) != text &&
			exists(n.path(bundle.ConfigFile)) {
			n.Say("the new environment variables take effect with: systemctl restart sealmq")
		}
		if err := durable.Replace(n.path(name), []byte(text)); err != nil {
			return err
		}
		if err := os.Chtimes(n.path(name), n.Bundle.Created, n.Bundle.Created); err != nil {
			return err
		}
	}
	return nil
}

// isOutdated reports whether the bundle has a newer file than the host. An old bundle that is installed again must undo
// neither a renewal nor a replacement of the CAs.
func (n *Node) isOutdated(name string) bool {
	info, err := os.Stat(n.path(name))
	switch {
	case err != nil:
		return os.IsNotExist(err)
	case strings.HasSuffix(name, ".key"):
		return false
	case name == bundle.EnvFile || strings.HasSuffix(name, "-ca.crt"):
		return info.ModTime().Before(n.Bundle.Created)
	}
	have, unread := pki.ReadCertificate(n.path(name))
	bundled, err := pki.ParseCertificate([]byte(n.Bundle.Files[name]))
	return err == nil && (unread != nil || bundled.Issued.After(have.Issued))
}

// withSetting returns a configuration with another value for a key outside the sections.
func withSetting(config, key, value string) string {
	line, old := key+" = "+strconv.Quote(value), regexp.MustCompile(`(?m)^[ \t]*`+key+`[ \t]*=.*`)
	if !old.MatchString(config) {
		return line + "\n" + config
	}
	return old.ReplaceAllLiteralString(config, line)
}
