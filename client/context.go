package client

import (
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode"

	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/internal/sys/textfile"
	"github.com/sealmq/sealmq/internal/sys/tomlfile"
)

const contextVersion = 1

// Context is the content of a context file (context.toml), which specifies how to reach a cluster and which identity to
// use. Paths are relative to the file.
type Context struct {
	Name     string
	Cluster  string            // the cluster ID as 32 hexadecimal digits
	CA       string            // path of the CA certificates that verify the nodes' certificates
	Identity string            // path of the identity's directory, with its keys, certificate and pins
	Nodes    map[string]string // addresses (host:port) by node name; may be empty if Address is set
	// Address is an optional host:port at which any node of the cluster may respond. See [Options.Address].
	Address string

	path  string
	parts func() credentials.Files // nil without credentials; printing a function shows no private key
}

// LoadContext reads a context file, or the context in a credentials file.
func LoadContext(path string) (*Context, error) {
	c, err := loadContext(path)
	if err != nil {
		return nil, fmt.Errorf("context: %w", err)
	}
	return c, nil
}

func loadContext(path string) (*Context, error) {
	if path == credentials.InVariable || credentials.CheckInputPath(path) != nil {
		return loadCredentials(path)
	}
	b, err := textfile.ReadFile(path, textfile.MaxBytes)
	if err != nil {
		return nil, err
	}
	if credentials.Recognize(b) {
		return loadCredentials(path)
	}
	return parseContext(path, b)
}

// HasCredentials reports whether the context is that of a credentials file. The CA certificates and the identity are
// then inside that file. [Context.CAFile] does not exist, and [Context.IdentityDir] is the optional state directory.
func (c *Context) HasCredentials() bool { return c.parts != nil }

func parseContext(path string, b []byte) (*Context, error) {
	root, err := tomlfile.Parse(path, b, tomlfile.MaxSettings)
	if err != nil {
		return nil, err
	}
	if err := root.CheckRoot(contextVersion, "name", "cluster", "ca", "identity", "address", "nodes"); err != nil {
		return nil, err
	}
	c := &Context{Nodes: map[string]string{}, path: path}
	nodes, err := root.ItemsOf("nodes")
	if err != nil {
		return nil, err
	}
	for _, node := range nodes {
		if c.Nodes[node.Key], err = node.AsText(); err != nil {
			return nil, err
		}
		if err := checkNode(node.Key, node.Text); err != nil {
			if slices.ContainsFunc(c.fields(), func(f contextField) bool { return f.key == node.Key }) {
				err = fmt.Errorf("%s must appear before [nodes]", node.Key)
			}
			return nil, node.Fail("%v", err)
		}
	}
	for _, f := range c.fields() {
		if *f.value, err = root.TextOf(f.key); err != nil {
			return nil, err
		}
		if err := f.check(); err != nil {
			return nil, root.Get(f.key).Fail("%v", err)
		}
	}
	if address := root.Get("address"); address != nil {
		if c.Address, err = address.AsText(); err != nil {
			return nil, err
		}
		if err := checkAddress(c.Address); err != nil {
			return nil, address.Fail("%v", err)
		}
	}
	if err := checkNodes(c.Nodes, c.Address); err != nil {
		return nil, root.Fail("%v under [nodes]", err)
	}
	return c, nil
}

type contextField struct {
	key   string
	value *string
}

func (c *Context) fields() []contextField {
	return []contextField{{"name", &c.Name}, {"cluster", &c.Cluster}, {"ca", &c.CA}, {"identity", &c.Identity}}
}

func (f contextField) check() error {
	switch v := *f.value; {
	case f.key == "name":
	case f.key == "cluster":
		if b, err := hex.DecodeString(v); err != nil || len(b) != 16 || v != strings.ToLower(v) {
			return fmt.Errorf("cluster must be an ID of 32 lowercase hexadecimal digits, not %+.40q", v)
		}
	case v == "":
		return fmt.Errorf("%s is empty: it must be a path", f.key)
	case credentials.IsSecret(v):
		return fmt.Errorf("%s must be a path, and not the content of a file", f.key)
	case strings.ContainsAny(v, "\b\t\n\f\r\x1b"):
		return fmt.Errorf(`%s contains an escape such as \t or \n: in a path, write / or \\ instead of \`, f.key)
	case v != strings.TrimSpace(v):
		return fmt.Errorf("%s begins or ends with a space: %+q", f.key, v)
	}
	return nil
}

func (c *Context) check() error {
	for _, f := range c.fields() {
		if err := f.check(); err != nil {
			return err
		}
	}
	return checkNodes(c.Nodes, c.Address)
}

// checkNodes checks the addresses of nodes, and the address of the cluster unless that is empty.
func checkNodes(nodes map[string]string, cluster string) error {
	if cluster != "" {
		if err := checkAddress(cluster); err != nil {
			return err
		}
	} else if len(nodes) == 0 {
		return fmt.Errorf("no nodes are listed")
	}
	for node, address := range nodes {
		if err := checkNode(node, address); err != nil {
			return err
		}
	}
	return nil
}

func checkNode(node, address string) error {
	if node == "" || checkAddress(address) != nil {
		return fmt.Errorf("node %q needs an address of the form host:port, not %+q", node, address)
	}
	return nil
}

func checkAddress(address string) error {
	_, port, err := net.SplitHostPort(address)
	unseen := strings.ContainsFunc(address, func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) })
	if err != nil || port == "" || unseen || strings.ContainsAny(port, `/\`) {
		return fmt.Errorf("the cluster's address must have the form host:port, not %+q", address)
	}
	return nil
}

// Save writes the context to path atomically. A crash leaves either the old file or the new file.
func (c *Context) Save(path string) error {
	if c.HasCredentials() || credentials.AreAt(path) {
		return errors.New("context: credentials cannot be saved or replaced as a context; use: sealmq service update " +
			"FILE")
	}
	text, err := c.Marshal()
	if err != nil {
		return err
	}
	if err := durable.Replace(path, text); err != nil {
		return fmt.Errorf("context: %w", err)
	}
	c.path = path
	return nil
}

// Marshal returns the text of a context file.
func (c *Context) Marshal() ([]byte, error) {
	if err := c.check(); err != nil {
		return nil, fmt.Errorf("context: %w", err)
	}
	return c.marshal(), nil
}

// ParseContext parses the result of [Context.Marshal].
func ParseContext(text []byte) (*Context, error) { return parseContext(credentials.Context, text) }

func (c *Context) marshal() []byte {
	var b strings.Builder
	b.WriteString("# How to reach a SealMQ cluster, and as whom. Paths are relative to this file.\n")
	fmt.Fprintf(&b, "version = %d\nname = %s\ncluster = %s\nca = %s\nidentity = %s\n", contextVersion,
		tomlfile.Quote(c.Name), tomlfile.Quote(c.Cluster), tomlfile.Quote(filepath.ToSlash(c.CA)),
		tomlfile.Quote(filepath.ToSlash(c.Identity)))
	if c.Address != "" {
		fmt.Fprintf(&b, "address = %s\n", tomlfile.Quote(c.Address))
	}
	if len(c.Nodes) > 0 {
		writeNodes(&b, c.Nodes)
	}
	return []byte(b.String())
}

func writeNodes(b *strings.Builder, nodes map[string]string) {
	b.WriteString("\n[nodes]\n")
	for _, node := range slices.Sorted(maps.Keys(nodes)) {
		fmt.Fprintf(b, "%s = %s\n", tomlfile.Quote(node), tomlfile.Quote(nodes[node]))
	}
}

// Path returns the path that the context was loaded from or saved to.
func (c *Context) Path() string { return c.path }

// CAFile returns the path of the CA certificates. The context that "sealmq init" writes refers to ca/client.crt. If
// that file is missing, for example because ca/ was moved offline, CAFile returns the copy client-ca.crt in the
// context's directory.
func (c *Context) CAFile() string {
	named, beside := c.resolvePath(c.CA), c.resolvePath("client-ca.crt")
	if _, err := files.Stat(named); filepath.ToSlash(c.CA) == "ca/client.crt" && errors.Is(err, os.ErrNotExist) {
		if _, err := files.Stat(beside); err == nil {
			return beside
		}
	}
	return named
}

// IdentityDir returns the directory of the context's identity. If as is not empty, it returns the sibling directory of
// the identity with that name.
func (c *Context) IdentityDir(as string) string {
	dir := c.resolvePath(c.Identity)
	if as != "" && !c.HasCredentials() {
		dir = filepath.Join(filepath.Dir(dir), as)
	}
	return dir
}

// resolvePath returns the file that a path in the context names. Relative paths start from the context's directory, and
// those of credentials from their state directory.
func (c *Context) resolvePath(path string) string {
	if c.HasCredentials() {
		return filepath.Join(credentials.StateDir(c.path), filepath.Clean("/"+path))
	}
	path = filepath.FromSlash(path)
	if filepath.IsAbs(path) {
		return path
	}
	file := c.path
	// sealmq dev puts a symbolic link to its context where the command line looks for one. Relative paths in the
	// context start from the real file's directory, not from the link's.
	if real, err := files.EvalSymlinks(file); err == nil {
		file = real
	}
	whole := filepath.Join(filepath.Dir(file), path)
	if strings.Contains(path, `\`) {
		if _, err := files.Lstat(whole); err != nil { // the context was written on Windows
			return filepath.Join(filepath.Dir(file), strings.ReplaceAll(path, `\`, "/"))
		}
	}
	// A link to a directory can move, as when Kubernetes updates a Secret. So the path keeps such links if it can.
	if file != c.path {
		if linked := filepath.Join(filepath.Dir(followFileLinks(c.path)), path); isSameFile(linked, whole) {
			return linked
		}
	}
	return whole
}

// followFileLinks follows the links in the last element of a path, but not those among its directories.
func followFileLinks(path string) string {
	const maxLinks = 40
	for range maxLinks {
		target, err := os.Readlink(path)
		if err != nil {
			break
		}
		if !filepath.IsAbs(target) {
			target = filepath.Join(filepath.Dir(path), target)
		}
		path = target
	}
	return path
}

func isSameFile(a, b string) bool {
	first, err := files.Stat(a)
	if err != nil {
		return false
	}
	second, err := files.Stat(b)
	return err == nil && files.SameFile(first, second)
}
