package harness

import (
	"context"
	"crypto/ed25519"
	"encoding/hex"
	"path/filepath"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/renewal"
	"github.com/sealmq/sealmq/manage/tree"
	"github.com/sealmq/sealmq/wire"
)

// CreateIdentity writes the keys and the certificate of an identity into the cluster's directory tree. A lifetime of 0
// selects the default for the certificate.
func CreateIdentity(treeDir, name string, role pki.Role, lifetime time.Duration) error {
	id, err := envelope.NewIdentity(name)
	if err != nil {
		return err
	}
	dir := tree.IdentityDir(treeDir, name)
	if err := files.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if err := client.WriteIdentity(filepath.Join(dir, "identity.key"), id); err != nil {
		return err
	}
	return ca.Issue(tree.CADir(treeDir), dir, name, role, lifetime)
}

// NewContext returns a context that acts as an identity. Its paths are relative to the cluster's directory tree.
func NewContext(cluster [16]byte, members []broker.Member, identity string) *client.Context {
	c := &client.Context{
		Name: "test", Cluster: hex.EncodeToString(cluster[:]), CA: filepath.Join("ca", "client.crt"),
		Identity: tree.IdentityDir("", identity), Nodes: map[string]string{},
	}
	for _, m := range members {
		c.Nodes[m.Node] = m.Client
	}
	return c
}

// Grant does what "sealmq grant add" does: it adds a grant, and signs the title for it if the tree has the
// organisation's key. It can be repeated after a failure.
func Grant(ctx context.Context, operator *client.Client, treeDir, subject, actions, resource string) error {
	spec := admin.GrantSpec{Subject: subject, Actions: actions, Resource: resource}
	if _, _, err := admin.New(operator).EnsureGrant(ctx, spec); err != nil {
		return err
	}
	signer, err := ca.OpenOrganisation(tree.CADir(treeDir))
	if err != nil || !signer.CanSign() {
		return err
	}
	set, _ := wire.ParseActions(actions) // EnsureGrant has checked them.
	statements, err := signer.SignGrant(subject, set, resource)
	if err != nil {
		return err
	}
	return renewal.GiveStatements(ctx, operator, signer, statements)
}

// SignElsewhere stores the word of an organisation that nobody trusts for an identity, which then sends although its
// own organisation has not signed it. c is connected as an operator, or under the identity's name.
func SignElsewhere(ctx context.Context, c *client.Client, id *envelope.Identity) error {
	public, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		return err
	}
	now := time.Now()
	s := &org.Statement{
		Kind: org.Name, Subject: id.Name(), Key: id.PublicKey(), Signer: org.Signer{Key: [32]byte(public)},
		Since: now, Issued: now, Until: now.Add(org.UsualLifetime),
	}
	if err := s.Sign(key); err != nil {
		return err
	}
	return admin.New(c).PutStatements(ctx, ca.Encode(s))
}
