package ca

import (
	"cmp"
	"path/filepath"
	"slices"
	"time"

	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
)

// fromKitFile marks a CA directory that lacks the statements which were signed after its recovery kit was created.
const fromKitFile = "from-kit"

// Unpack creates the CA directory of a cluster that is still running.
func (f Files) Unpack(ca string) error {
	if err := f.WriteDir(ca); err != nil || f.Organisation() == nil {
		return err
	}
	if err := durable.MkdirAll(filepath.Join(ca, unconfirmedDir), 0o700); err != nil {
		return err
	}
	return durable.Replace(filepath.Join(ca, fromKitFile), nil)
}

// IsFromKit reports whether the register still waits for [Organisation.CatchUp], or for a restore.
func (o *Organisation) IsFromKit() bool {
	_, err := files.Stat(filepath.Join(o.dir, fromKitFile))
	return err == nil
}

// CatchUp is [Organisation.Reconcile] with the statements and certificates of a running cluster, which does not list
// its withdrawals. The names in doubtful stay in the register: they were either withdrawn or never used.
func (o *Organisation) CatchUp(statements, certificates [][]byte) (removed, doubtful []*org.Statement, err error) {
	none := func(*org.Statement) bool { return false }
	cluster := ClusterState{Statements: statements, Certificates: certificates, IsWithdrawn: none}
	removed, err = o.Reconcile(cluster, time.Now())
	names, unread := o.readStatements(signedNames)
	if err := cmp.Or(err, unread); err != nil {
		return nil, nil, err
	}
	listed := map[string]bool{}
	for _, b := range statements {
		if s, err := org.Parse(b); err == nil && s.Kind == org.Name {
			listed[s.Subject] = true
		}
	}
	doubtful = slices.DeleteFunc(names, func(s *org.Statement) bool { return listed[s.Subject] })
	return removed, doubtful, nil
}
