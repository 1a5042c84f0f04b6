// Package tree says where the files of a cluster are. A tree is the directory that "sealmq init", "sealmq dev" or a
// restore creates.
//
// A tree has this layout:
//
//	DIR/context.toml          lists the nodes, the CA and an identity; written last
//	DIR/prometheus-*.json     lists the nodes for Prometheus
//	DIR/ca/                   the client, peer and operator CAs, each with a .crt and a .key
//	DIR/ca/issued/            a copy of every certificate that the CAs have issued
//	DIR/bundles/n1.bundle     all that the host of a node needs
//	DIR/node.env, node.allow  the settings that all bundles share
//	DIR/start-permit          exists until the cluster has started
//	DIR/former-signer         the signer of the backup that the cluster was restored from
//	DIR/finish.lock           locked while "sealmq backup finish" changes something
//	DIR/jobs-elsewhere        the jobs that it leaves on other machines
//	DIR/id/NAME/              one identity
//	DIR/nodes/n1/config.toml  the configuration for `sealmq server`
//	DIR/nodes/n1/root.key     decrypts data/
//	DIR/nodes/n1/tls/         the certificates of the node's three listeners
//	DIR/nodes/n1/log          the node's log
//	DIR/nodes/n1/data/        all of the node's data, encrypted
package tree

import (
	"path/filepath"

	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/internal/sys/textfile"
)

// CADir returns the directory that contains a tree's CAs.
func CADir(dir string) string { return filepath.Join(dir, "ca") }

// FormerSignerFile returns the path of the file in which a restore names the signer of its backup.
func FormerSignerFile(dir string) string { return filepath.Join(dir, "former-signer") }

// FinishLock returns the path of the file that a run of "sealmq backup finish" locks.
func FinishLock(dir string) string { return filepath.Join(dir, "finish.lock") }

// JobsElsewhereFile returns the path of the list of jobs that still run on other machines after a restore.
func JobsElsewhereFile(dir string) string { return filepath.Join(dir, "jobs-elsewhere") }

// TrustFile returns the path of a CA's public certificate for the tree's contexts and other clients. The file is
// outside [CADir], because that directory may be moved to another machine.
func TrustFile(dir string, kind pki.Kind) string { return filepath.Join(dir, string(kind)+"-ca.crt") }

// WriteTrustFiles writes the [TrustFile] of the client CA and the operator CA.
func WriteTrustFiles(dir string) error {
	for _, kind := range []pki.Kind{pki.Client, pki.Operator} {
		trusted, err := textfile.ReadFile(pki.CertFile(CADir(dir), kind), textfile.MaxBytes)
		if err != nil {
			return err
		}
		if err := durable.Replace(TrustFile(dir, kind), trusted); err != nil {
			return err
		}
		if err := files.Chmod(TrustFile(dir, kind), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// CABeside returns the expected CA directory on this machine, given the file that a context trusts. That file is either
// a [TrustFile] or the certificate in [CADir] itself.
func CABeside(trusted string) string {
	dir := filepath.Dir(trusted)
	if filepath.Clean(trusted) == TrustFile(dir, pki.Client) {
		return CADir(dir)
	}
	return dir
}

// ContextFile returns the path of a tree's context.
func ContextFile(dir string) string { return filepath.Join(dir, "context.toml") }

// IdentityDir returns the directory in which a tree keeps an identity.
func IdentityDir(dir, name string) string { return filepath.Join(dir, "id", name) }

// NodeDir returns the directory of a node's files.
func NodeDir(dir, node string) string { return filepath.Join(dir, "nodes", node) }

// OfCA returns the tree that contains a CA directory.
func OfCA(caDir string) string { return filepath.Dir(filepath.Clean(caDir)) }
