package local

import (
	"crypto/tls"
	"path/filepath"
	"regexp"

	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/tree"
)

// NodeFiles are the certificates and TLS keys of a node, as they were copied from its host.
type NodeFiles struct {
	Dir, Name    string
	Certificates []*Certificate // one of each kind

	keys map[pki.Kind][]byte
}

// ReadNodeFiles reads the directory tls in dir. A host is not trusted, so each certificate must be from the register's
// CAs, be for that very node, and come with its key.
func (r *Register) ReadNodeFiles(dir, node string) (*NodeFiles, error) {
	n := &NodeFiles{Dir: dir, Name: node, keys: map[pki.Kind][]byte{}}
	for _, kind := range authorityKinds {
		base := filepath.Join(dir, "tls", string(kind))
		c, err := ReadCertificate(base + ".crt")
		if err != nil {
			return nil, err
		}
		if reason := r.explainUnfit(&c, kind, node); reason != "" {
			return nil, &pki.FileError{Path: base + ".crt", Reason: reason}
		}
		if n.keys[kind], err = readKeyOf(&c, base+".key"); err != nil {
			return nil, err
		}
		n.Certificates = append(n.Certificates, &c)
	}
	return n, nil
}

// explainUnfit says why a certificate cannot be adopted as a node's certificate of a kind, or returns "".
func (r *Register) explainUnfit(c *Certificate, kind pki.Kind, node string) string {
	if c.Name.Role != pki.Node || c.Name.Kind != kind || c.Name.ID != node {
		return "is not the " + string(kind) + " certificate of node " + node
	}
	if err := r.Check(c.Certificate); err != nil {
		return err.Error()
	}
	if known := r.ForKey(c.Certificate); known != nil && known.Retired {
		return "is retired. If that is a mistake, run: sealmq renew " + known.Copy
	}
	return ""
}

// readKeyOf returns the private key of a certificate in PEM form.
func readKeyOf(c *Certificate, path string) ([]byte, error) {
	if _, err := pki.ReadPrivateKey(path); err != nil { // This refuses devices, huge files and exposed keys.
		return nil, err
	}
	text, err := files.ReadFile(path)
	if err != nil {
		return nil, err
	}
	if _, err := tls.X509KeyPair(c.PEM(), text); err != nil {
		return nil, &pki.FileError{Path: path, Reason: "is not the key of its certificate"}
	}
	return text, nil
}

var rootKeyLines = regexp.MustCompile(`(?m)^[ \t]*(old_)?root_key[ \t]*=.*\n`)

// AdoptNode writes a node's directory into the register's tree, so that it gets renewals and bundles. config is the
// text of its configuration. The root key stays on the host, so a bundle asks for a new one of the same kind.
func (r *Register) AdoptNode(n *NodeFiles, config, rootKeyKind string) (err error) {
	dir := tree.NodeDir(tree.OfCA(r.ca), n.Name)
	contents := map[string][]byte{
		BundleConfig: []byte("root_key = \"file:root.key\"\n" + rootKeyLines.ReplaceAllString(config, "")),
	}
	if isOperatorProvidedKind(rootKeyKind) {
		contents[rootKeyKindFile] = []byte(rootKeyKind)
	}
	for _, c := range n.Certificates {
		base := filepath.Join("tls", string(c.Name.Kind))
		contents[base+".crt"] = c.PEM()
		contents[base+".key"] = n.keys[c.Name.Kind]
		if contents[base+"-ca.crt"], err = files.ReadFile(pki.CertFile(r.ca, c.Name.Kind)); err != nil {
			return err
		}
	}
	if _, err := files.Stat(filepath.Join(dir, BundleConfig)); err == nil {
		delete(contents, BundleConfig) // An operator may have edited it, or a node may run from it.
	}
	if err := durable.MakeDir(filepath.Join(dir, "tls")); err != nil {
		return err
	}
	for name, content := range contents {
		if err := durable.Replace(filepath.Join(dir, name), content); err != nil {
			return err
		}
	}
	return OpenRegister(r.ca).CopyAll()
}
