package names

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/sys/tomlfile"
	"github.com/sealmq/sealmq/wire"
)

// scopesVersion is the format version of the file with the scopes.
const scopesVersion = 1

// Scope makes an organisation the only authority for some names. client.Organisation describes the fields.
type Scope struct {
	Names string
	Key   [32]byte
	Since time.Time
}

// CheckScopes returns an error unless each scope is a name or a prefix, has a valid key, and is listed once.
func CheckScopes(all []Scope) error {
	for i, o := range all {
		if wire.CheckPattern(o.Names) != nil || strings.Contains(o.Names, "*") {
			return fmt.Errorf("the scope %+.80q must be a name, or a prefix followed by >, such as acme.>", o.Names)
		}
		if envelope.CheckIdentity("organisation", o.Key) != nil {
			return fmt.Errorf("the key for the scope %s is not the key of an organisation", o.Names)
		}
		if slices.ContainsFunc(all[:i], func(other Scope) bool { return other.Names == o.Names }) {
			return fmt.Errorf("the scope %s has two organisations", o.Names)
		}
	}
	return nil
}

// findScope returns the longest scope that contains a name, or nil.
func findScope(all []Scope, name string) (longest *Scope) {
	for i, o := range all {
		if o.Names == name {
			return &all[i]
		}
		if wire.Matches(o.Names, name) && (longest == nil || len(o.Names) > len(longest.Names)) {
			longest = &all[i]
		}
	}
	return longest
}

// ParseScopes is the reverse of [FormatScopes]. path names the file in errors.
func ParseScopes(path string, b []byte) (all []Scope, err error) {
	root, err := tomlfile.Parse(path, b, tomlfile.MaxSettings)
	if err == nil {
		err = root.CheckRoot(scopesVersion, "names")
	}
	if err != nil {
		return nil, err
	}
	tables, err := root.ItemsOf("names")
	if err != nil {
		return nil, err
	}
	for _, t := range tables {
		o, err := parseScope(t)
		if err != nil {
			return nil, err
		}
		all = append(all, o)
		if err := CheckScopes(all); err != nil {
			return nil, t.Fail("%v", err)
		}
	}
	return all, nil
}

// parseScope reads one [names."SCOPE"] table.
func parseScope(t *tomlfile.Value) (o Scope, err error) {
	text, noKey := t.TextOf("key")
	since, noTime := t.TextOf("since")
	if err := cmp.Or(t.Only("key", "since"), noKey, noTime); err != nil {
		return o, err
	}
	key, err := hex.DecodeString(text)
	if err != nil || len(key) != len(o.Key) {
		return o, t.Get("key").Fail("key must be 64 hexadecimal digits")
	}
	o.Names, o.Key = t.Key, [32]byte(key)
	o.Since, err = time.Parse(time.RFC3339, since)
	if err != nil {
		return o, t.Get("since").Fail("since must be a time such as 2027-01-31T18:00:00Z")
	}
	return o, nil
}

// FormatScopes returns the text of the file with the scopes.
func FormatScopes(all []Scope) []byte {
	b := []byte("# The organisations that sign some names. Change this with: sealmq trust org\n")
	b = fmt.Appendf(b, "version = %d\n", scopesVersion)
	for _, o := range all {
		b = fmt.Appendf(b, "\n[names.%s]\nkey = \"%x\"\nsince = %q\n", tomlfile.Quote(o.Names), o.Key,
			o.Since.UTC().Format(time.RFC3339Nano))
	}
	return b
}
