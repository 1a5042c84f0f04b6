package webconfig

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/manage/parse"
	"github.com/sealmq/sealmq/web/account"
	"github.com/sealmq/sealmq/web/issuer"
)

// Files has the content of the files that a configuration names.
type Files struct {
	Key            *account.Key
	Certificate    *tls.Certificate // nil without TLS
	ProviderSecret string
	Issuer         *issuer.Files
}

// ReadFiles reads and checks all files of a checked configuration. It connects to nothing.
func (c *Config) ReadFiles() (f Files, err error) {
	f.Key, err = c.readKey()
	if err != nil {
		return f, err
	}
	f.Certificate, err = c.ReadCertificate()
	if err != nil {
		return f, err
	}
	if p := c.Provider; p != nil && p.ClientSecretFile != "" {
		secret, err := c.readSecret(providerSecretSetting, p.ClientSecretFile)
		if err != nil {
			return f, err
		}
		f.ProviderSecret = string(secret)
	}
	if _, err := c.findFile("context", c.Context); err != nil {
		return f, err
	}
	f.Issuer, err = issuer.ReadFiles(c.Context)
	return f, err
}

// SecretPaths returns the paths of the secrets, which need not exist.
func (c *Config) SecretPaths() []string {
	paths := []string{c.KeyFile, c.TLSKey, issuer.KeyPath(c.Context)}
	if c.Provider != nil {
		paths = append(paths, c.Provider.ClientSecretFile)
	}
	return slices.DeleteFunc(paths, func(path string) bool { return path == "" })
}

// ReadCertificate returns the certificate of the listener, or nil if the listener has no TLS.
func (c *Config) ReadCertificate() (*tls.Certificate, error) {
	if c.TLSCert == "" {
		return nil, nil
	}
	if _, err := c.findFile("tls_cert", c.TLSCert); err != nil {
		return nil, fmt.Errorf("%w. It needs a certificate for %s that browsers trust", err, c.site.Hostname())
	}
	chain, err := parse.SmallFile(c.TLSCert)
	if err != nil {
		return nil, fmt.Errorf("tls_cert: %w", err)
	}
	key, err := c.readSecret("tls_key", c.TLSKey)
	if err != nil {
		return nil, err
	}
	pair, err := tls.X509KeyPair(chain, key)
	if err != nil {
		return nil, fmt.Errorf("tls_cert and tls_key: %w", err)
	}
	return &pair, nil
}

func (c *Config) readKey() (*account.Key, error) {
	text, err := c.readSecret("key_file", c.KeyFile)
	if err != nil {
		return nil, err
	}
	key := account.ParseKey(string(text))
	if key == nil {
		return nil, fmt.Errorf("key_file: %s must have %d hexadecimal digits. Restore it from your copy", c.KeyFile,
			2*account.KeyBytes)
	}
	return key, nil
}

// readSecret reads a file that no other user may access.
func (c *Config) readSecret(setting, path string) ([]byte, error) {
	info, err := c.findFile(setting, path)
	if err != nil {
		return nil, err
	}
	if durable.Exposed(path, info) {
		return nil, fmt.Errorf("%s: other users can access %s: %s", setting, path, durable.HowToProtect(path, 0o600))
	}
	text, err := parse.SmallFile(path)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", setting, err)
	}
	return bytes.TrimSpace(text), nil
}

// providerSecretSetting names the file of a secret that can be any text.
const providerSecretSetting = "provider.client_secret_file"

// findFile returns an error unless the file of a setting exists. The error leaves out a path that may be a secret.
func (c *Config) findFile(setting, path string) (fs.FileInfo, error) {
	info, err := os.Stat(path)
	if failure, ok := errors.AsType[*fs.PathError](err); ok {
		subject := setting
		if setting != providerSecretSetting {
			subject += ": " + credentials.ShowPath(path)
		}
		return nil, fmt.Errorf("%s: %w. The setting must be the path of a file, absolute or relative to %s", subject,
			failure.Err, c.dir)
	}
	return info, err
}
