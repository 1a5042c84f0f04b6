package kubernetes

import (
	"encoding/hex"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/install"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/textfile"
	"github.com/sealmq/sealmq/manage/bundle"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/kube"
	"github.com/sealmq/sealmq/manage/provision"
	"github.com/sealmq/sealmq/manage/tree"
)

// These Secrets have rules of their own.
const (
	rootKeysSecret  = "sealmq-root-keys"
	bundlesSecret   = "sealmq-bundles"
	nodeStoreSecret = "sealmq-node-store"
	webSecret       = "sealmq-web"
)

// files is the content of a Secret.
type files = map[string][]byte

// treeReader collects the Secrets from the directory that "sealmq init" has created.
type treeReader struct {
	dir, ca, namespace string
	context            *client.Context
	secrets            []kube.Secret
}

func openTree(caDir string) (t *treeReader, err error) {
	t = &treeReader{dir: filepath.Dir(caDir), ca: caDir}
	if _, err := pki.LoadAuthority(caDir, pki.Operator); err != nil {
		return nil, ca.NoAuthority(caDir, pki.Human, err)
	}
	if t.context, err = client.LoadContext(tree.ContextFile(t.dir)); err != nil {
		return nil, fail.Usage("%v", err)
	}
	if len(t.context.Nodes) == 0 {
		return nil, fail.Usage("%s must list the nodes", t.context.Path())
	}
	t.namespace, err = findNamespace(t.context)
	return t, err
}

// collectSecrets returns the Secrets in the order for writing them. A pod starts as soon as the root keys
// exist, and reads the others only then. The bundles come first, because they show which cluster has the namespace.
func (t *treeReader) collectSecrets() ([]kube.Secret, error) {
	for _, add := range []func() error{t.addBundles, t.addStores, t.addRootKeys, t.addIdentities, t.addConsole} {
		if err := add(); err != nil {
			return nil, err
		}
	}
	for _, s := range t.secrets {
		if err := s.Check(); err != nil {
			return nil, fail.Usage("%s: %v", s.Name, err)
		}
	}
	return t.secrets, nil
}

func (t *treeReader) addSecret(name string, content files) {
	t.secrets = append(t.secrets, kube.Secret{Name: name, Namespace: t.namespace, Data: content})
}

func (t *treeReader) addBundles() error {
	changed, err := t.findChangeOfCAs()
	if err != nil {
		return err
	}
	bundles := files{}
	for _, node := range slices.Sorted(maps.Keys(t.context.Nodes)) {
		dir := tree.NodeDir(t.dir, node)
		b, err := bundle.PackNode(t.ca, dir)
		if err != nil {
			return fail.Advise(fail.Usage("no bundle can be made for %s: %v", node, err),
				"%s needs the node's config.toml and tls/, which are also on its volume", dir)
		}
		if b.Name.ID != node || hex.EncodeToString(b.Name.Cluster[:]) != t.context.Cluster {
			return fail.Usage("%s has the files of node %s of cluster %x", dir, b.Name.ID, b.Name.Cluster)
		}
		delete(b.Files, bundle.EnvFile) // A pod gets its variables from another Secret.
		b.Created = changed
		bundles[node] = b.Marshal()
	}
	t.addSecret(bundlesSecret, bundles)
	return nil
}

// findChangeOfCAs returns when the CA certificates were last written. In a pod, the date of a bundle decides only
// whether those files are replaced. With this date, the same tree therefore gives the same Secrets.
func (t *treeReader) findChangeOfCAs() (last time.Time, err error) {
	for _, kind := range []pki.Kind{pki.Client, pki.Peer, pki.Operator} {
		info, err := os.Stat(pki.CertFile(t.ca, kind))
		if err != nil {
			return last, err
		}
		if info.ModTime().After(last) {
			last = info.ModTime().UTC()
		}
	}
	return last, nil
}

// addRootKeys leaves a key empty if the tree lacks it. Kubernetes may have the only copy.
func (t *treeReader) addRootKeys() error {
	keys := files{}
	for node := range t.context.Nodes {
		key, err := os.ReadFile(filepath.Join(tree.NodeDir(t.dir, node), "root.key"))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		keys[node] = key
	}
	t.addSecret(rootKeysSecret, keys)
	return nil
}

func checkRootKeys(s kube.Secret) error {
	for node, key := range s.Data {
		if s.Name == rootKeysSecret && len(key) == 0 {
			return fail.NotFound("put it back. Only for a node without data, create one with: sealmq key new FILE",
				"nodes/%s/root.key is missing", node)
		}
	}
	return nil
}

// addStores adds the credentials for the destination of backups.
func (t *treeReader) addStores() error {
	for _, user := range []string{"node", "verify", "prune"} {
		path := filepath.Join(t.dir, user+".env")
		if !exists(path) {
			continue
		}
		variables, err := install.ReadVariables(path)
		if err != nil {
			return err
		}
		if user == "prune" && (len(variables["DESTINATION"]) == 0 || len(variables["SIGNER"]) == 0) {
			return fail.Usage("%s must set DESTINATION and SIGNER, as sealmq backup status shows them", path)
		}
		t.addSecret("sealmq-"+user+"-store", variables)
	}
	return nil
}

func (t *treeReader) addIdentities() error {
	monitor, err := t.ensureIdentity("prometheus", pki.Monitor, pki.Operator)
	if err != nil {
		return err
	}
	t.addSecret("sealmq-monitor", monitor)
	if !exists(filepath.Join(t.dir, "verify.env")) {
		return nil
	}
	verify, err := t.ensureIdentity("verify", pki.Verifier, pki.Client)
	if err != nil {
		return err
	}
	t.addSecret("sealmq-verify-identity", verify)
	return t.addContext(verify)
}

// listWarnings returns what is unsafe about the Secrets of the verify job.
func (t *treeReader) listWarnings() []string {
	file := func(user string) string { return filepath.Join(t.dir, user+".env") }
	return install.CheckVerifyJob(tree.IdentityDir(t.dir, "verify"), file("verify"), file("node"), file("prune"))
}

// ensureIdentity returns the files of an identity and the CA that it trusts. It creates the identity if necessary.
func (t *treeReader) ensureIdentity(name string, role pki.Role, trusts pki.Kind) (files, error) {
	dir := tree.IdentityDir(t.dir, name)
	if !exists(dir) {
		issue := func(dir string) error { return ca.IssueUnattended(t.ca, dir, name, role, 0) }
		if _, err := provision.MakeIdentity(dir, name, issue); err != nil {
			return nil, err
		}
	}
	return t.readIdentity(dir, role, trusts)
}

// readIdentity returns the files in a directory, with the present certificates of a CA.
func (t *treeReader) readIdentity(dir string, role pki.Role, trusts pki.Kind) (files, error) {
	c, err := pki.ReadCertificate(filepath.Join(dir, "client.crt"))
	if err != nil {
		return nil, err
	}
	suits := c.Role() == role || role == pki.Verifier && c.Role() == pki.Human // See listWarnings.
	if !suits || hex.EncodeToString(c.Name.Cluster[:]) != t.context.Cluster {
		return nil, fail.Exists(dir+" is no "+string(role)+" of this cluster", "move that directory aside")
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	content := files{}
	for _, e := range entries {
		if e.IsDir() || strings.HasPrefix(e.Name(), ".") || strings.HasSuffix(e.Name(), "~") {
			continue
		}
		if content[e.Name()], err = os.ReadFile(filepath.Join(dir, e.Name())); err != nil {
			return nil, err
		}
	}
	if newest := ca.OpenRegister(t.ca).ForKey(c); newest != nil && newest.Issued.After(c.Issued) {
		content["client.crt"] = newest.PEM()
	}
	content[tree.TrustFile("", trusts)], err = textfile.ReadFile(pki.CertFile(t.ca, trusts), textfile.MaxBytes)
	return content, err
}

// addContext adds a context with the present nodes to the files of an identity.
func (t *treeReader) addContext(identity files) (err error) {
	flat := client.Context{
		Name: t.context.Name, Cluster: t.context.Cluster, Nodes: t.context.Nodes,
		CA: tree.TrustFile("", pki.Client), Identity: ".",
	}
	identity[tree.ContextFile("")], err = flat.Marshal()
	return err
}

func (t *treeReader) addConsole() error {
	dir := filepath.Join(t.dir, "web")
	if !exists(filepath.Join(dir, provision.WebConfigFile)) {
		return nil
	}
	web, err := t.readIdentity(dir, pki.Issuing, pki.Client)
	if err != nil {
		return err
	}
	if (web["tls.crt"] == nil) != (web["tls.key"] == nil) {
		return fail.Usage("%s must have both tls.crt and tls.key, or neither", dir)
	}
	if web["tls.crt"] != nil {
		t.addSecret("sealmq-web-tls", files{"tls.crt": web["tls.crt"], "tls.key": web["tls.key"]})
		delete(web, "tls.crt")
		delete(web, "tls.key")
	}
	t.addSecret(webSecret, web)
	return t.addContext(web)
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return !errors.Is(err, fs.ErrNotExist)
}
