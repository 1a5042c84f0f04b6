package main

import (
	"cmp"
	"errors"
	"strings"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/atrest"
)

var errRootKey = errors.New("must be file:PATH or cred:NAME, one of these behind passphrase:, or exec:PATH; " +
	"the configuration never contains the secret itself")

// rootKeyPath returns the file that a root key's setting refers to: a key, a passphrase or a program.
func rootKeyPath(text string) (string, error) {
	prefix, rest := atrest.SplitSource(text)
	if prefix == atrest.FromProgram && rest != "" {
		return rest, nil
	}
	return secretPath(rest)
}

// rootKey returns a root key's setting in the form that a node takes, "" if it is not set.
func (c *config) rootKey(name string) string {
	if c.text(name) == "" {
		return ""
	}
	prefix, _ := atrest.SplitSource(c.text(name))
	if alike, _ := atrest.SplitSource(c.path(name)); alike != "" { // a file whose name begins like a provider
		prefix += "./"
	}
	return prefix + c.path(name)
}

// isProgram reports whether a setting names a program, which is no secret.
func (c *config) isProgram(name string) bool {
	return c.settings[name].key.kind == kindSecret && strings.HasPrefix(c.text(name), atrest.FromProgram)
}

// nextRootKey reads the configuration again for a rotation of the root key. It refuses one that the node would not
// start with.
func (s *server) nextRootKey() (root, old string, err error) {
	c, err := s.load()
	if err != nil {
		return "", "", err
	}
	return c.rootKey("root_key"), c.rootKey("old_root_key"), c.check()
}

// followRootKey prepares the options of a node that this process opens again: its root key may have been rotated.
func (s *server) followRootKey(o *broker.Options) {
	if c, err := s.load(); err == nil {
		o.RootKey, o.OldRootKey = c.rootKey("root_key"), cmp.Or(c.rootKey("old_root_key"), o.RootKey)
	}
}
