package provision

import (
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/login"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/tree"
)

// loginURLFile marks the directory of a context that "sealmq login" has written, and has the URL of its sealmq-web.
const loginURLFile = "login.url"

// LoginDir returns the directory for the logins at a sealmq-web, given the directory of the default context.
func LoginDir(home string, site *url.URL) string {
	return filepath.Join(home, "logins", strings.ReplaceAll(site.Host, ":", "_"))
}

// LoginURL returns the URL at which a context was made by signing in, and "" for any other context.
func LoginURL(contextFile string) string {
	real, err := filepath.EvalSymlinks(contextFile)
	if err != nil {
		return ""
	}
	text, _ := os.ReadFile(filepath.Join(filepath.Dir(real), loginURLFile))
	return strings.TrimSpace(string(text))
}

// CheckLoginDir returns an error if a directory has a context that no login has written.
func CheckLoginDir(dir string) error {
	_, noContext := os.Lstat(tree.ContextFile(dir))
	if _, err := os.Stat(filepath.Join(dir, loginURLFile)); noContext == nil && err != nil {
		return fail.Exists(tree.ContextFile(dir)+" was not written by sealmq login", "move that file away")
	}
	return nil
}

// SaveLogin writes a certificate, its key and a context into a directory that [CheckLoginDir] has accepted. It replaces
// those of an earlier login, and returns the path of the context.
func SaveLogin(dir string, site *url.URL, g *login.Grant, keyPEM []byte) (string, error) {
	if err := pki.CheckID(g.Name); err != nil {
		return "", fmt.Errorf("%s has answered with an invalid name: %w", site, err)
	}
	identity := tree.IdentityDir(dir, g.Name)
	prove := func(dir string) error {
		return errors.Join(durable.Replace(filepath.Join(dir, ClientKeyFile), keyPEM),
			durable.Replace(filepath.Join(dir, "client.crt"), []byte(g.Chain)))
	}
	_, err := os.Stat(identity)
	if errors.Is(err, fs.ErrNotExist) {
		// A context needs an identity key, although a person cannot send or receive.
		_, err = MakeIdentity(identity, g.Name, prove)
	} else if err == nil {
		err = prove(identity)
	}
	if err != nil {
		return "", err
	}
	if err := errors.Join(durable.Replace(filepath.Join(dir, loginURLFile), []byte(site.String()+"\n")),
		durable.Replace(tree.TrustFile(dir, pki.Client), []byte(g.CA))); err != nil {
		return "", err
	}
	context := &client.Context{
		Name: site.Hostname(), Cluster: g.Cluster, Address: g.Address, Nodes: g.Nodes,
		CA: tree.TrustFile("", pki.Client), Identity: tree.IdentityDir("", g.Name),
	}
	return tree.ContextFile(dir), context.Save(tree.ContextFile(dir))
}
