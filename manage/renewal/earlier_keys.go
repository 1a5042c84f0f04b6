package renewal

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/metadata"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/manage/ca"
)

// These are the reasons for which [GiveEarlierKey] and [CheckPresentKey] refuse a key.
var (
	ErrNameErased = errors.New("the name was erased, and is never signed again")
	ErrKeyRevoked = errors.New("the key was revoked, and is never signed again")
)

// GiveEarlierKeys signs and uploads those keys for their stored messages that the cluster has no statement about, and
// returns the statements. It leaves out erased names and revoked keys. Without the organisation's key, it uploads only
// what is signed already.
func GiveEarlierKeys(ctx context.Context, c *client.Client, signer *ca.Organisation, keys []ca.EarlierKey,
) (given []*org.Statement, _ error) {
	if len(keys) == 0 {
		return nil, nil
	}
	stored, err := admin.New(c).Statements(ctx)
	if err != nil {
		return nil, err
	}
	isSettled := map[ca.EarlierKey]bool{}
	for _, b := range stored {
		if s, err := org.Parse(b); err == nil && s.Kind == org.Name && s.From(signer.Signer.Key) {
			isSettled[ca.EarlierKey{Name: s.Subject, Key: s.Key}] = true
		}
	}
	for _, k := range keys {
		if isSettled[ca.EarlierKey{Name: k.Name, Key: k.Key}] {
			continue
		}
		isSettled[ca.EarlierKey{Name: k.Name, Key: k.Key}] = true
		switch s, err := GiveEarlierKey(ctx, c, signer, k); {
		case err == nil:
			given = append(given, s)
		case errors.Is(err, ErrNameErased), errors.Is(err, ErrKeyRevoked), errors.Is(err, ca.ErrNoOrgKey):
		case errors.As(err, new(*admin.WithdrawnError)):
		default:
			return given, err
		}
	}
	return given, nil
}

// GiveEarlierKey signs a key for its stored messages, and uploads that. It fails with [ErrNameErased] or
// [ErrKeyRevoked] before it signs.
func GiveEarlierKey(ctx context.Context, c *client.Client, signer *ca.Organisation, k ca.EarlierKey,
) (*org.Statement, error) {
	if err := checkEarlierKey(ctx, c, k); err != nil {
		return nil, err
	}
	s, err := signer.SignEarlier(k)
	if err != nil {
		return nil, err
	}
	return s, admin.New(c).PutStatements(ctx, ca.Encode(s))
}

// checkEarlierKey returns an error if a statement would bring back an erased name or a revoked key.
//
// An erasure leaves little more than a block, and so does a service that was blocked before the cluster kept
// certificates. Only the audit log tells the two apart. That log outlasts the messages, so a name without any stored
// message counts as erased.
func checkEarlierKey(ctx context.Context, c *client.Client, k ca.EarlierKey) error {
	held, err := admin.New(c).Metadata(ctx, admin.MetadataQuery{Principal: k.Name, Brief: true})
	has := func(kind, detail string) bool { return hasMetadata(held, kind, detail) }
	switch key := fmt.Sprintf("%x", k.Key); {
	case err != nil:
		return err
	case has(metadata.RevokedKeys, key):
		return ErrKeyRevoked
	case has(metadata.PastStatements, key) && !has(metadata.Statements, key):
		return ErrNameErased
	case !has(metadata.Block, ""), has(metadata.Certificates, ""), has(metadata.Grants, ""):
		return nil
	}
	if held, err = admin.New(c).Metadata(ctx, admin.MetadataQuery{Principal: k.Name}); err != nil {
		return err
	}
	if !has(metadata.Sessions, "") || has(metadata.AuditEvents, audit.MetadataErase+" "+k.Name) {
		return ErrNameErased
	}
	return nil
}

// CheckPresentKey returns an error if the cluster knows a key as revoked, or its name as erased and still blocked. It
// must pass before the key takes the place of another in the register. A cluster that does not say lets it pass.
func CheckPresentKey(ctx context.Context, c *client.Client, name string, key [32]byte) error {
	held, _ := admin.New(c).Metadata(ctx, admin.MetadataQuery{Principal: name, Brief: true})
	if hasMetadata(held, metadata.RevokedKeys, fmt.Sprintf("%x", key)) {
		return ErrKeyRevoked
	}
	if !hasMetadata(held, metadata.Block, "") || hasMetadata(held, metadata.Certificates, "") {
		return nil
	}
	held, _ = admin.New(c).Metadata(ctx, admin.MetadataQuery{Principal: name})
	if hasMetadata(held, metadata.AuditEvents, audit.MetadataErase+" "+name) {
		return ErrNameErased
	}
	return nil
}

// hasMetadata reports whether there is metadata of a kind whose details contain a text, which may be empty.
func hasMetadata(held []admin.Metadata, kind, text string) bool {
	return slices.ContainsFunc(held, func(m admin.Metadata) bool {
		return m.Kind == kind && strings.Contains(strings.Join(m.Details, "\n"), text)
	})
}

// NoteBlocks brings the register up to date with the cluster's certificates and blocks, and renews nothing.
func (r *Renewal) NoteBlocks(ctx context.Context) (err error) {
	r.register = ca.OpenRegister(r.CA)
	if r.cluster, err = r.reachCluster(); err != nil {
		return err
	}
	defer r.cluster.close()
	_, err = r.surveyCluster(ctx)
	return err
}
