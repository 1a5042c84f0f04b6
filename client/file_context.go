package client

import (
	"encoding/hex"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/internal/durable"
)

const contextVersion = 1

// Context is a context file, context.toml: how to reach a cluster, and as whom. Paths in it are relative to the file.
type Context struct {
	Name     string
	Cluster  string            // the cluster's id in 32 hexadecimal digits
	CA       string            // path of the certificates of the authority that signs the nodes' certificates
	Identity string            // path of the identity's directory, with its keys, certificate and pins
	Nodes    map[string]string // addresses by node id

	path string
}

// LoadContext reads a context file.
func LoadContext(path string) (*Context, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("context: %w", err)
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, tomlBytes+1))
	if err != nil {
		return nil, fmt.Errorf("context: %w", err)
	}
	c, err := parseContext(path, b)
	if err != nil {
		return nil, fmt.Errorf("context: %w", err)
	}
	return c, nil
}

func parseContext(path string, b []byte) (*Context, error) {
	tables, err := parseTOML(path, b)
	if err != nil {
		return nil, err
	}
	root := tables[0]
	version, err := root.number("version")
	if err != nil {
		return nil, err
	}
	if version != contextVersion {
		return nil, root.fail(root.line, "version %d is not known to this program", version)
	}
	c := &Context{Nodes: map[string]string{}, path: path}
	for key, value := range map[string]*string{
		"name": &c.Name, "cluster": &c.Cluster, "ca": &c.CA, "identity": &c.Identity,
	} {
		if *value, err = root.text(key); err != nil {
			return nil, err
		}
	}
	if err := root.done(); err != nil {
		return nil, err
	}
	for _, t := range tables[1:] {
		if len(t.path) != 1 || t.path[0] != "nodes" {
			return nil, t.fail(t.line, "unknown table %s", strings.Join(t.path, "."))
		}
		for node := range maps.Clone(t.keys) {
			if c.Nodes[node], err = t.text(node); err != nil {
				return nil, err
			}
		}
	}
	if err := c.check(); err != nil {
		return nil, root.fail(root.line, "%v", err)
	}
	return c, nil
}

func (c *Context) check() error {
	if b, err := hex.DecodeString(c.Cluster); err != nil || len(b) != 16 || c.Cluster != strings.ToLower(c.Cluster) {
		return fmt.Errorf("cluster must be an id of 32 hexadecimal digits in lower case")
	}
	if c.CA == "" || c.Identity == "" {
		return fmt.Errorf("ca and identity must be paths")
	}
	if strings.ContainsAny(c.CA+c.Identity, "\t\n\r") {
		return fmt.Errorf(`ca or identity has \t, \n or \r in it: in a path, write / or \\ for \`)
	}
	return checkNodes(c.Nodes)
}

func checkNodes(nodes map[string]string) error {
	if len(nodes) == 0 {
		return fmt.Errorf("no node is named")
	}
	for node, address := range nodes {
		if _, port, err := net.SplitHostPort(address); err != nil || port == "" || node == "" {
			return fmt.Errorf("node %q needs an address of the form host:port", node)
		}
	}
	return nil
}

// Save writes the context to path. A crash leaves either the old file or the new one, never a part of it.
func (c *Context) Save(path string) error {
	if err := c.check(); err != nil {
		return fmt.Errorf("context: %w", err)
	}
	if err := durable.Replace(path, c.marshal()); err != nil {
		return fmt.Errorf("context: %w", err)
	}
	c.path = path
	return nil
}

func (c *Context) marshal() []byte {
	var b strings.Builder
	b.WriteString("# How to reach a SealMQ cluster, and as whom. Paths are relative to this file.\n")
	fmt.Fprintf(&b, "version = %d\nname = %s\ncluster = %s\nca = %s\nidentity = %s\n\n[nodes]\n", contextVersion,
		quoteTOML(c.Name), quoteTOML(c.Cluster), quoteTOML(filepath.ToSlash(c.CA)),
		quoteTOML(filepath.ToSlash(c.Identity)))
	for _, node := range slices.Sorted(maps.Keys(c.Nodes)) {
		fmt.Fprintf(&b, "%s = %s\n", quoteTOML(node), quoteTOML(c.Nodes[node]))
	}
	return []byte(b.String())
}

// Path returns the path that the context was loaded from or saved to.
func (c *Context) Path() string { return c.path }

// CAFile returns the path of the authority's certificates.
func (c *Context) CAFile() string { return c.resolve(c.CA) }

// IdentityDir returns the directory of the context's identity. If as is not empty, it returns the directory with that
// name beside it, which belongs to another identity.
func (c *Context) IdentityDir(as string) string {
	dir := c.resolve(c.Identity)
	if as != "" {
		dir = filepath.Join(filepath.Dir(dir), as)
	}
	return dir
}

func (c *Context) resolve(path string) string {
	path = filepath.FromSlash(path)
	if filepath.IsAbs(path) {
		return path
	}
	file := c.path
	// sealmq dev puts a symbolic link to its context where the command line looks for one. Relative paths in the
	// context start from the real file's directory, not from the link's.
	if real, err := filepath.EvalSymlinks(file); err == nil {
		file = real
	}
	return filepath.Join(filepath.Dir(file), path)
}
