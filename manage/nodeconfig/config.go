// Package nodeconfig reads and validates the configuration of a node from its file, the environment and flags, and
// turns it into the options of a broker.
package nodeconfig

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/ingress"
	"github.com/sealmq/sealmq/internal/sys/process"
	"github.com/sealmq/sealmq/internal/sys/shell"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/parse"
)

// A setting is the value of a key and where it comes from: a flag, else the environment, else the file, else the
// default.
type setting struct {
	key    Key
	text   string
	origin string // flag, environment, file, default
	line   int    // in the file; 0 otherwise
}

// Config is the validated configuration of a node.
type Config struct {
	File     string
	settings map[string]setting
}

// StartPaths returns the files that the node needs to start. It reads the configuration again, in case c was read with
// placeholders for the root keys.
func (c *Config) StartPaths() []string {
	if whole, err := Read(c.File, os.Environ(), nil); err == nil {
		c = whole
	}
	paths := []string{c.File}
	for _, k := range Keys {
		if (k.Kind == KindPath || k.Kind == KindSecret) && c.Text(k.Name) != "" {
			paths = append(paths, c.Path(k.Name))
		}
	}
	return paths
}

// Load reads a node's configuration from its file, from the environment ("NAME=value"), and from the flags that
// were given (by key name). It changes nothing. It checks that the files that the configuration names exist, but does
// not open them.
func Load(file string, environment []string, flags map[string]string) (*Config, error) {
	c, err := Read(file, environment, flags)
	if err != nil {
		return nil, err
	}
	return c.Verified()
}

// Verified returns c, or an error if its settings conflict or refer to files that are missing or unprotected.
func (c *Config) Verified() (*Config, error) {
	if wrong := c.findUnsafeSettings(); len(wrong) > 0 {
		wrong.Sort()
		return nil, wrong
	}
	return c, nil
}

// Read reads the settings and validates each one individually.
func Read(file string, environment []string, flags map[string]string) (*Config, error) {
	data, err := parse.SmallFile(file)
	if err != nil {
		return nil, fail.ConfigErrorsOf(file, err)
	}
	c := &Config{File: file, settings: map[string]setting{}}
	for _, k := range Keys {
		c.settings[k.Name] = setting{key: k, text: k.Default, origin: "default"}
	}
	found, wrong, err := readConfigFile(file, string(data))
	if err != nil {
		return nil, err
	}
	for _, s := range found {
		c.settings[s.key.Name] = s
	}
	variables, unknown := settingVariables(environment)
	wrong = append(wrong, unknown...)
	for _, k := range Keys {
		if text, ok := variables[k.variableName()]; ok {
			c.settings[k.Name] = setting{key: k, text: text, origin: "environment"}
		}
		if text, ok := flags[k.Name]; ok {
			c.settings[k.Name] = setting{key: k, text: text, origin: "flag"}
		}
	}
	for _, k := range Keys {
		if slices.ContainsFunc(wrong, func(p fail.ConfigProblem) bool { return p.Key == k.Name }) {
			continue
		}
		s := c.settings[k.Name]
		if s.origin == "default" && k.Default == "" && !k.isOptional() {
			wrong = append(wrong, fail.ConfigProblem{File: file, Key: k.Name, Reason: "is missing: " + k.Help})
		} else if s.origin != "default" && k.Kind == KindRanges && s.text == "" {
			wrong = append(wrong, c.Problem(k.Name,
				"is an empty list, which could mean nobody or everybody; list a range, or remove it"))
		} else if err := k.Check(s.text); err != nil {
			wrong = append(wrong, c.Problem(k.Name, err.Error()))
		}
	}
	if len(wrong) > 0 {
		wrong.Sort()
		return nil, wrong
	}
	return c, nil
}

// Place adds to a node's option errors the line, flag or variable that set each option. It returns other errors
// unchanged.
func (c *Config) Place(err error) error {
	if err == nil {
		return nil
	}
	var wrong fail.ConfigErrors
	for _, err := range splitErrors(err) {
		var option *broker.ConfigError
		var rootKey *broker.KeyError
		switch {
		case errors.As(err, new(*broker.ListenError)) && errors.As(err, &option):
			return fail.Listen(c.Problem(option.Option, option.Reason))
		case errors.Is(err, atrest.ErrProvider) && errors.As(err, &rootKey):
			return fail.KeyService(c.Problem("root_key", describeKeyError(rootKey)))
		case errors.As(err, &option):
			wrong = append(wrong, c.Problem(option.Option, option.Reason))
		case errors.As(err, &rootKey):
			p := c.Problem("root_key", describeKeyError(rootKey))
			p.Locked = true
			wrong = append(wrong, p)
		default:
			return err
		}
	}
	wrong.Sort()
	return wrong
}

// splitErrors returns the single errors that a joined error consists of.
func splitErrors(err error) (all []error) {
	joined, ok := err.(interface{ Unwrap() []error })
	if !ok {
		return []error{err}
	}
	for _, err := range joined.Unwrap() {
		all = append(all, splitErrors(err)...)
	}
	return all
}

// describeKeyError returns the reason of a root key's error, in which the name of the file appears only once.
func describeKeyError(err *broker.KeyError) string {
	var file *atrest.KeyFileError
	switch {
	case !errors.As(err, &file):
		return err.Path + " " + err.Err.Error()
	case file.Err != nil:
		return file.Path + ": " + fail.FileReason(file.Err)
	}
	return file.Path + " " + file.Reason
}

// Check reports every problem that would prevent a node from starting with this configuration. It does not inspect the
// data directory.
func (c *Config) Check() error {
	return c.Place(c.Options().Check())
}

// Problem returns an error for a setting, with the location where the setting was defined.
func (c *Config) Problem(name, reason string) fail.ConfigProblem {
	s := c.settings[name]
	if s.key.Name == "" {
		return fail.ConfigProblem{File: c.File, Key: name, Reason: reason}
	}
	switch s.origin {
	case "environment":
		return fail.ConfigProblem{File: "environment", Key: s.key.variableName(), Reason: reason}
	case "flag":
		return fail.ConfigProblem{File: "flag", Key: "--" + s.key.Flag(), Reason: reason}
	}
	return fail.ConfigProblem{File: c.File, Line: s.line, Key: name, Reason: reason}
}

// Notes returns warnings about settings that are valid but unwise.
func (c *Config) Notes() (notes []string) {
	if grace, err := parse.Duration(c.Text("journal.grace")); err == nil && grace < restartTakes {
		notes = append(notes, c.Problem("journal.grace",
			"is short: after a reboot, a node may have to copy the whole state from another node").Error())
	}
	if c.Text("peer.advertise") != "" {
		notes = append(notes, c.Problem("peer.advertise",
			"has no effect: other nodes connect to the address in cluster.members").Error())
	}
	if old := c.RootKey("old_root_key"); old != "" {
		if _, err := os.Stat(c.Path("old_root_key")); err != nil {
			reason := c.describeFileError("old_root_key", err)
			notes = append(notes, c.Problem("old_root_key", "cannot be used: "+reason).Error())
		} else if _, err := atrest.OpenRoot(old); err != nil {
			notes = append(notes, c.Problem("old_root_key", "cannot be used: "+err.Error()).Error())
		}
	}
	return slices.Concat(notes, c.warnOfStrayListeners(), c.warnOfLockouts(), c.warnOfMixedOwners())
}

// readIngressPolicy returns the allow-list and the proxies of a listener.
func (c *Config) readIngressPolicy(section string) (p ingress.Policy) {
	p.Allow, _ = ingress.ParseRanges(c.Text(section + ".allow"))
	p.Proxies, _ = ingress.ParseRanges(c.Text(section + ".proxies"))
	return p
}

// warnOfLockouts warns of address lists that shut out other nodes, or that let any host forge its address.
func (c *Config) warnOfLockouts() (notes []string) {
	members, _ := parseMembers(c.Text("cluster.members"))
	peers := c.readIngressPolicy("peer")
	for _, m := range members {
		if at, err := netip.ParseAddrPort(m.Peer); err == nil && m.Node != c.Text("node") && !peers.Allows(at.Addr()) {
			notes = append(notes, c.Problem("peer.allow", fmt.Sprintf("does not include %s, so node %s cannot connect "+
				"from its own address", at.Addr(), m.Node)).Error())
		}
	}
	for _, section := range []string{"client", "peer", "operator"} {
		coversAll := func(r netip.Prefix) bool { return r.Bits() == 0 }
		if slices.ContainsFunc(c.readIngressPolicy(section).Proxies, coversAll) {
			notes = append(notes, c.Problem(section+".proxies", "includes every address, so any host can claim any "+
				"address; list only the load balancers").Error())
		}
	}
	return notes
}

// warnOfStrayListeners warns of listeners that are bound to another IP address or port than the node's own entry in
// cluster.members has. That is right behind address translation, but more often it is a move that is half done.
func (c *Config) warnOfStrayListeners() (notes []string) {
	members, _ := parseMembers(c.Text("cluster.members"))
	for _, m := range members {
		if m.Node != c.Text("node") {
			continue
		}
		for _, l := range [][2]string{{"client.listen", m.Client}, {"peer.listen", m.Peer}} {
			bound, err := netip.ParseAddrPort(c.Text(l[0]))
			listed, unresolved := netip.ParseAddrPort(l[1])
			if err == nil && unresolved == nil && !bound.Addr().IsUnspecified() && bound != listed {
				notes = append(notes, c.Problem(l[0], "differs from this node's entry in cluster.members, so others "+
					"connect to "+l[1]+". If the node has moved, change that entry too").Error())
			}
		}
	}
	return notes
}

// Path returns the path of a file that the configuration names. A relative path starts at the directory of the
// configuration file.
func (c *Config) Path(name string) string {
	text := c.settings[name].text
	if c.settings[name].key.Kind == KindSecret {
		text, _ = rootKeyPath(text)
	}
	if filepath.IsAbs(text) {
		return text
	}
	return filepath.Join(filepath.Dir(c.File), text)
}

// Text returns the value of a key as text.
func (c *Config) Text(name string) string { return c.settings[name].text }

// findUnsafeSettings lists settings that do not fit together, and files that are missing or not protected.
func (c *Config) findUnsafeSettings() (wrong fail.ConfigErrors) {
	refuse := func(name, format string, args ...any) {
		wrong = append(wrong, c.Problem(name, fmt.Sprintf(format, args...)))
	}
	if id, err := hex.DecodeString(c.Text("cluster.id")); err != nil || len(id) != 16 {
		refuse("cluster.id", "must be 32 hexadecimal digits")
	}
	if n, err := strconv.ParseUint(c.Text("cluster.incarnation"), 10, 63); err != nil || n == 0 {
		refuse("cluster.incarnation", "must be the same number as on the other nodes")
	}
	members, _ := parseMembers(c.Text("cluster.members"))
	if !slices.ContainsFunc(members, func(m broker.Member) bool { return m.Node == c.Text("node") }) {
		refuse("node", "%q is not one of cluster.members", c.Text("node"))
	}
	if c.Text("client.listen") == c.Text("peer.listen") {
		refuse("peer.listen", "is the same address as client.listen")
	}
	if l := c.Text("operator.listen"); l != "" && (l == c.Text("client.listen") || l == c.Text("peer.listen")) {
		refuse("operator.listen", "is the address of another listener")
	}
	data, _ := filepath.Abs(c.Path("data"))
	for _, name := range c.secretFiles() {
		path, _ := filepath.Abs(c.Path(name))
		if rel, err := filepath.Rel(data, path); err == nil && filepath.IsLocal(rel) {
			refuse(name,
				"is inside the data directory, where a copy of the data would include the key: keep it elsewhere")
			continue
		}
		info, err := os.Stat(path)
		if err != nil {
			refuse(name, "%s", c.describeFileError(name, err))
			wrong[len(wrong)-1].Locked = name == "root_key"
		} else if mode := info.Mode().Perm(); atrest.Exposed(path, info) && !c.isProgram(name) {
			refuse(name, "%s is readable by others (mode %04o); %s", c.Path(name), mode,
				durable.HowToProtect(c.Path(name), 0o600))
		}
	}
	for _, name := range c.PublicFiles() {
		if _, err := os.Stat(c.Path(name)); err != nil {
			refuse(name, "%s", c.describeFileError(name, err))
		}
	}
	return wrong
}

// describeFileError says why the file of a setting cannot be found. It leaves out a path that may be the secret itself.
func (c *Config) describeFileError(name string, err error) string {
	isPassphrase := c.settings[name].key.Kind == KindSecret && strings.HasPrefix(c.Text(name), atrest.FromPassphrase)
	failed, is := errors.AsType[*fs.PathError](err)
	if is && (isPassphrase || credentials.MayBeSecret(c.Path(name))) {
		return fail.FileReason(failed.Err) + ". The path is not shown, because it may be a secret"
	}
	return c.Path(name) + ": " + fail.FileReason(err)
}

// secretFiles returns the names of the settings that refer to secret files: the root key, and the TLS key of each
// listener in use.
func (c *Config) secretFiles() []string {
	names := []string{"root_key", "client.key", "peer.key"}
	if c.Text("operator.listen") != "" {
		names = append(names, "operator.key")
	}
	return names
}

// PublicFiles returns the keys that name certificate files.
func (c *Config) PublicFiles() []string {
	names := []string{"client.cert", "client.ca", "peer.cert", "peer.ca", "operator.ca"}
	if c.Text("operator.listen") != "" {
		names = append(names, "operator.cert")
	}
	return names
}

// Options turns the checked configuration into the options of a node.
func (c *Config) Options() broker.Options {
	members, _ := parseMembers(c.Text("cluster.members"))
	clients, _ := parseSwitch(c.Text("client.post_quantum"))
	operators, _ := parseSwitch(c.Text("operator.post_quantum"))
	names, _ := parseSwitch(c.Text("log.names"))
	groups, _ := parse.Count(c.Text("cluster.groups"))
	connections, _ := parse.Count(c.Text("limits.connections"))
	size := func(name string) int64 { n, _ := parse.Size(c.Text(name)); return n }
	duration := func(name string) time.Duration { d, _ := parse.Duration(c.Text(name)); return d }
	listen := func(section string) broker.Listen {
		return broker.Listen{
			Address: c.Text(section + ".listen"), Advertise: c.settings[section+".advertise"].text,
			Ingress: c.readIngressPolicy(section),
			TLS: broker.TLSFiles{
				Cert: c.Path(section + ".cert"), Key: c.Path(section + ".key"), CA: c.Path(section + ".ca"),
			},
		}
	}
	o := broker.Options{
		Node: c.Text("node"), DataDir: c.Path("data"), Members: members, Groups: groups,
		RootKey: c.RootKey("root_key"), OldRootKey: c.RootKey("old_root_key"),
		Client: listen("client"), Peer: listen("peer"), Operator: listen("operator"),
		RaftTimeout: duration("raft.timeout"), JournalGrace: duration("journal.grace"),
		JournalSegmentBytes: size("journal.segment"),
		BodyBytes:           int(size("limits.body")), Connections: connections, MemoryBytes: size("limits.memory"),
		ClassicalClients: !clients, HybridOperators: operators,
		Zone: c.Text("zone"), LogNames: names, Version: api.BuildVersion().Version,
	}
	if percent, ok := strings.CutSuffix(c.Text("journal.max"), "%"); ok {
		o.JournalPercent, _ = strconv.Atoi(percent)
	} else {
		o.JournalBytes = size("journal.max")
	}
	if format := c.Text("log.format"); format != "auto" {
		o.LogFormat = format
	}
	o.Mailboxes, _ = parse.Count(c.Text("limits.mailboxes"))
	o.MetricsMailboxes = splitPatterns(c.Text("metrics.mailboxes"))
	o.MaxMetricsMailboxes, _ = parse.Count(c.Text("metrics.max_mailboxes"))
	o.SharePercent, _ = parsePercent(c.Text("limits.share"))
	o.Client.TLS.OperatorCA = c.Path("operator.ca")
	id, _ := hex.DecodeString(c.Text("cluster.id"))
	copy(o.Cluster[:], id)
	o.Incarnation, _ = strconv.ParseUint(c.Text("cluster.incarnation"), 10, 63)
	return o
}

// NeedRestart returns the keys whose values differ from those of the running node and require a restart to take effect.
func (c *Config) NeedRestart(running *Config) (waiting []string) {
	for _, k := range Keys {
		// A rotation takes the root keys from the file.
		if k.Name != "log.level" && k.Kind != KindSecret && c.Text(k.Name) != running.Text(k.Name) {
			waiting = append(waiting, k.Name)
		}
	}
	return waiting
}

// Items returns all settings with their origins.
func (c *Config) Items() (items []api.ConfigItem) {
	for _, k := range Keys {
		s := c.settings[k.Name]
		items = append(items, api.ConfigItem{Key: k.Name, Value: s.text, Origin: s.origin, Line: s.line})
	}
	return items
}

// Owner returns the user and group that own the node's data. If root owns any file, the result is root, because no
// other user can run the node. If there is no data yet, the result is the owner of the data directory, of its parent,
// or of the configuration file.
func (c *Config) Owner() (uid, gid int) {
	data := c.Path("data")
	files := 0
	fs.WalkDir(os.DirFS(data), ".", func(_ string, e fs.DirEntry, err error) error {
		if durable.IsLostAndFound(e) {
			return fs.SkipDir
		}
		if err != nil || !e.Type().IsRegular() {
			return nil
		}
		if info, err := e.Info(); err == nil {
			files++
			if uid, gid = process.Owner(info); uid == 0 {
				return fs.SkipAll
			}
		}
		return nil
	})
	for _, path := range []string{data, filepath.Dir(data), c.File} {
		if info, err := os.Stat(path); err == nil && files == 0 && uid == 0 {
			uid, gid = process.Owner(info)
		}
	}
	return uid, gid
}

// warnOfMixedOwners returns a warning if root is about to use data in a directory of another user, and else nothing.
func (c *Config) warnOfMixedOwners() []string {
	if info, err := os.Stat(c.Path("data")); err == nil && os.Geteuid() == 0 {
		if uid, gid := process.Owner(info); uid != 0 {
			return []string{c.Problem("data", fmt.Sprintf("contains files owned by root, so only root can run this "+
				"node; stop it and run: chown -R %d:%d %s", uid, gid, shell.Quote(c.Path("data")))).Error()}
		}
	}
	return nil
}

// IsPublic reports whether a member's peer address is a public IP address, which the systemd unit does not allow.
func IsPublic(m broker.Member) bool {
	at, _ := netip.ParseAddrPort(m.Peer)
	ip := at.Addr()
	return ip.IsGlobalUnicast() && !ip.IsPrivate() && !netip.MustParsePrefix("100.64.0.0/10").Contains(ip)
}

var errRootKey = errors.New("must be file:PATH, cred:NAME, passphrase:file:PATH, passphrase:cred:NAME or exec:PATH; " +
	"the configuration never contains the secret itself")

// rootKeyPath returns the file that a root key's setting refers to: a key, a passphrase or a program.
func rootKeyPath(text string) (string, error) {
	prefix, rest := atrest.SplitSource(text)
	if prefix == atrest.FromProgram && rest != "" {
		return rest, nil
	}
	return secretPath(rest)
}

// RootKey returns a root key setting in the form that [broker.Options] expects, or "" if it is not set.
func (c *Config) RootKey(name string) string {
	if c.Text(name) == "" {
		return ""
	}
	prefix, _ := atrest.SplitSource(c.Text(name))
	if alike, _ := atrest.SplitSource(c.Path(name)); alike != "" { // a file whose name begins like a provider
		prefix += "./"
	}
	return prefix + c.Path(name)
}

// RootKeyKind returns what precedes the first colon in the root key of a configuration file, such as "exec". Unlike
// [Read], it works on another host than the node's.
func RootKeyKind(file string) (kind string) {
	data, _ := parse.SmallFile(file)
	settings, _, _ := readConfigFile(file, string(data))
	for _, s := range settings {
		if s.key.Name == "root_key" {
			kind, _, _ = strings.Cut(s.text, ":")
		}
	}
	return kind
}

// isProgram reports whether a setting names a program, which is no secret.
func (c *Config) isProgram(name string) bool {
	return c.settings[name].key.Kind == KindSecret && strings.HasPrefix(c.Text(name), atrest.FromProgram)
}

// secretPath returns the path of the file that file:PATH or cred:NAME (a systemd credential) refers to. Its error
// repeats the text only if that cannot be the secret itself.
func secretPath(text string) (string, error) {
	if path, ok := strings.CutPrefix(text, "file:"); ok && path != "" {
		return path, nil
	}
	name, ok := strings.CutPrefix(text, "cred:")
	if !ok || name == "" {
		return "", errRootKey
	}
	if credentials.IsSecret(name) || strings.Contains(name, "/") && credentials.MayBeSecret(name) {
		return "", errRootKey
	}
	if name == "." || name == ".." || strings.ContainsAny(name, `/\`) {
		return "", fmt.Errorf(
			"%q: cred: takes the name of a credential, as in LoadCredential=NAME:PATH; for a path use file:PATH", text)
	}
	return credentialPath(name)
}
