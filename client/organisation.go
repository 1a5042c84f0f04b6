package client

import (
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client/internal/minitoml"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/wire"
)

const (
	organisationsFile    = credentials.Organisations
	organisationsVersion = 1
)

// Organisation makes an organisation the only authority for a scope of names. The client refuses senders and mailbox
// owners in that scope unless the organisation has signed their names, and sends to mailboxes in that scope only if
// the organisation has signed the owner's title. The organisation's signature counts for nothing outside its scopes.
//
// All other names belong to the organisation in the client's certificate.
type Organisation struct {
	// Names is the scope: one name, or a prefix followed by ">", such as "acme.>". The longest matching scope applies.
	Names string
	Key   [32]byte // as "sealmq org show" prints it
	// Since is when the scope was added. A message that was stored earlier also opens if its sender is only pinned.
	Since time.Time
}

func checkOrganisations(all []Organisation) error {
	for i, o := range all {
		if wire.CheckPattern(o.Names) != nil || strings.Contains(o.Names, "*") {
			return fmt.Errorf("the scope %+.80q must be a name, or a prefix followed by >, such as acme.>", o.Names)
		}
		if envelope.CheckIdentity("organisation", o.Key) != nil {
			return fmt.Errorf("the key for the scope %s is not the key of an organisation", o.Names)
		}
		if slices.ContainsFunc(all[:i], func(other Organisation) bool { return other.Names == o.Names }) {
			return fmt.Errorf("the scope %s has two organisations", o.Names)
		}
	}
	return nil
}

// scopeOf returns the organisation with the longest scope that contains a name, or nil.
func scopeOf(all []Organisation, name string) (longest *Organisation) {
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

// ReadOrganisations reads the organisations that the identity in dir trusts, as "sealmq trust org add" has saved them.
// It returns none if there is no such file.
func ReadOrganisations(dir string) (all []Organisation, err error) {
	path := filepath.Join(dir, organisationsFile)
	b, err := readLimited(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return parseOrganisations(path, b)
}

func parseOrganisations(path string, b []byte) (all []Organisation, err error) {
	tables, err := minitoml.Parse(path, b)
	if err == nil {
		err = tables[0].CheckRoot(organisationsVersion)
	}
	if err != nil {
		return nil, err
	}
	for _, t := range tables[1:] {
		o, err := parseOrganisation(t)
		if err != nil {
			return nil, err
		}
		all = append(all, o)
		if checkOrganisations(all) != nil {
			return nil, t.Fail(t.Line, "%v", checkOrganisations(all))
		}
	}
	return all, nil
}

func parseOrganisation(t *minitoml.Table) (o Organisation, err error) {
	if len(t.Path) != 2 || t.Path[0] != "names" {
		return o, t.Fail(t.Line, `unknown table: only [names."SCOPE"] is allowed`)
	}
	text, noKey := t.Text("key")
	since, noTime := t.Text("since")
	if err := errors.Join(t.Only("key", "since"), noKey, noTime); err != nil {
		return o, err
	}
	key, err := hex.DecodeString(text)
	if err != nil || len(key) != len(o.Key) {
		return o, t.Fail(t.LineOf("key"), "key must be 64 hexadecimal digits")
	}
	o.Names, o.Key = t.Path[1], [32]byte(key)
	if o.Since, err = time.Parse(time.RFC3339, since); err != nil {
		return o, t.Fail(t.LineOf("since"), "since must be a time such as 2027-01-31T18:00:00Z")
	}
	return o, nil
}

// WriteOrganisations atomically replaces the organisations that the identity in dir trusts. Running clients keep those
// that they started with.
func WriteOrganisations(dir string, all []Organisation) error {
	if err := checkOrganisations(all); err != nil {
		return err
	}
	var b strings.Builder
	b.WriteString("# The organisations that sign some names. Change this with: sealmq trust org\n")
	fmt.Fprintf(&b, "version = %d\n", organisationsVersion)
	for _, o := range all {
		fmt.Fprintf(&b, "\n[names.%s]\nkey = \"%x\"\nsince = %q\n", minitoml.Quote(o.Names), o.Key,
			o.Since.UTC().Format(time.RFC3339Nano))
	}
	return durable.Replace(filepath.Join(dir, organisationsFile), []byte(b.String()))
}
