package client

import (
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/sealmq/sealmq/client/internal/names"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/textfile"
)

const organisationsFile = credentials.Organisations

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

// ReadOrganisations reads the organisations that the identity in dir trusts, as "sealmq trust org add" has saved them.
// It returns none if there is no such file.
func ReadOrganisations(dir string) (all []Organisation, err error) {
	path := filepath.Join(dir, organisationsFile)
	b, err := textfile.ReadFile(path, textfile.MaxBytes)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	scopes, err := names.ParseScopes(path, b)
	for _, scope := range scopes {
		all = append(all, Organisation(scope))
	}
	return all, err
}

// WriteOrganisations atomically replaces the organisations that the identity in dir trusts. Running clients keep those
// that they started with.
func WriteOrganisations(dir string, all []Organisation) error {
	scopes := scopesOf(all)
	if err := names.CheckScopes(scopes); err != nil {
		return err
	}
	return durable.Replace(filepath.Join(dir, organisationsFile), names.FormatScopes(scopes))
}

// scopesOf converts organisations to the type that package names uses.
func scopesOf(all []Organisation) (scopes []names.Scope) {
	for _, o := range all {
		scopes = append(scopes, names.Scope(o))
	}
	return scopes
}
