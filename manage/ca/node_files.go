package ca

import (
	"crypto/tls"
	"path/filepath"

	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/shell"
	"github.com/sealmq/sealmq/internal/sys/textfile"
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
	for _, kind := range Kinds {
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
		return "is retired. If that is a mistake, run: sealmq renew " + shell.Quote(known.Copy)
	}
	return ""
}

// readKeyOf returns the private key of a certificate in PEM form.
func readKeyOf(c *Certificate, path string) ([]byte, error) {
	if _, err := pki.ReadSigningKey(path); err != nil { // This refuses devices, huge files and exposed keys.
		return nil, err
	}
	text, err := textfile.ReadFile(path, textfile.MaxBytes)
	if err != nil {
		return nil, err
	}
	if _, err := tls.X509KeyPair(c.PEM(), text); err != nil {
		return nil, &pki.FileError{Path: path, Reason: "is not the key of its certificate"}
	}
	return text, nil
}

// CollectTLSFiles returns the node's certificates and keys, with the present certificates of the CAs in the directory
// ca. The keys of the map are paths in the node's directory.
func (n *NodeFiles) CollectTLSFiles(ca string) (contents map[string][]byte, err error) {
	contents = map[string][]byte{}
	for _, c := range n.Certificates {
		base := filepath.Join("tls", string(c.Name.Kind))
		contents[base+".crt"] = c.PEM()
		contents[base+".key"] = n.keys[c.Name.Kind]
		contents[base+"-ca.crt"], err = textfile.ReadFile(pki.CertFile(ca, c.Name.Kind), textfile.MaxBytes)
		if err != nil {
			return nil, err
		}
	}
	return contents, nil
}
