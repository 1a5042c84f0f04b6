// Package webconfig reads and checks web.toml and the files that it names. Both sealmq-web and "sealmq doctor" use it,
// so it must not import the libraries of the firewall, the passkeys or the provider.
package webconfig

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"path/filepath"
	"slices"
	"strings"

	"github.com/BurntSushi/toml"

	"github.com/sealmq/sealmq/internal/login"
	"github.com/sealmq/sealmq/manage/parse"
	"github.com/sealmq/sealmq/wire"
)

// Config is the content of web.toml. docs/reference/web.md describes the settings.
type Config struct {
	URL         string    `toml:"url"`
	PreviousURL string    `toml:"previous_url"`
	Listen      string    `toml:"listen"`
	TLSCert     string    `toml:"tls_cert"`
	TLSKey      string    `toml:"tls_key"`
	Context     string    `toml:"context"`
	KeyFile     string    `toml:"key_file"`
	Methods     []string  `toml:"methods"`
	Provider    *Provider `toml:"provider"`
	// RequireAuthTime stands outside [provider], so that a new file can have it before it has a provider.
	RequireAuthTime bool `toml:"require_auth_time"`
	Firewall

	dir     string
	unknown []toml.Key
	site    *url.URL
	methods wire.SignInMethods
}

// Parse decodes the text of the web.toml at path. It fails only if the text is no such file at all: [Config.Check]
// judges the settings. The paths in the result do not depend on the file's directory.
func Parse(path string, text []byte) (*Config, error) {
	if err := parse.CheckNesting(string(text)); err != nil {
		return nil, fmt.Errorf("the file %w", err)
	}
	c := &Config{Context: "context.toml", KeyFile: "web.key", dir: filepath.Dir(path)}
	meta, err := toml.Decode(string(text), c)
	if err != nil {
		return nil, err
	}
	if !meta.IsDefined("url") {
		return nil, errors.New(`url is missing. It must look like "https://mq.example.com"`)
	}
	c.unknown = meta.Undecoded()
	paths := []*string{&c.TLSCert, &c.TLSKey, &c.Context, &c.KeyFile}
	if c.Provider != nil {
		paths = append(paths, &c.Provider.ClientSecretFile)
	}
	for _, p := range paths {
		if *p != "" && !filepath.IsAbs(*p) {
			*p = filepath.Join(c.dir, *p)
		}
	}
	return c, nil
}

// Check returns the first wrong setting, and completes the others. It reads no file, so its result is the same on every
// host. Each check relies on those before it.
func (c *Config) Check() error {
	for _, check := range []func() error{
		c.checkNames, c.checkURL, c.checkListener, c.checkPaths, c.checkMethods, c.Provider.check, c.Firewall.check,
	} {
		if err := check(); err != nil {
			return err
		}
	}
	return nil
}

// Site returns the setting url of a checked configuration.
func (c *Config) Site() *url.URL { return c.site }

// SignInMethods returns the setting methods of a checked configuration.
func (c *Config) SignInMethods() wire.SignInMethods { return c.methods }

func (c *Config) checkNames() error {
	if len(c.unknown) == 0 {
		return nil
	}
	name := c.unknown[0]
	if len(name) > 1 && name[0] == "provider" {
		return fmt.Errorf("there is no setting %.100s. Settings that are not the provider's must stand above "+
			"[provider]", name)
	}
	return fmt.Errorf("there is no setting %.100s", name)
}

func (c *Config) checkPaths() error {
	if c.Context == "" || c.KeyFile == "" {
		return errors.New("context and key_file must not be empty")
	}
	return nil
}

func (c *Config) checkURL() (err error) {
	if c.site, err = login.ParseURL(c.URL); err != nil {
		return fmt.Errorf("url %w", err)
	}
	if !suitsPasskeys(c.site.Hostname()) {
		return errors.New("url must have localhost or a full host name such as mq.example.com, with at most 63 " +
			"characters between its dots")
	}
	if c.URL = c.site.String(); c.PreviousURL == "" {
		return nil
	}
	previous, err := login.ParseURL(c.PreviousURL)
	if err != nil {
		return fmt.Errorf("previous_url %w", err)
	}
	c.PreviousURL = previous.String()
	return nil
}

// suitsPasskeys reports whether a host name can be the id of a relying party.
func suitsPasskeys(host string) bool {
	labels := strings.Split(host, ".")
	isTooLong := func(label string) bool { return len(label) > 63 }
	return host == "localhost" || len(labels) > 1 && !slices.ContainsFunc(labels, isTooLong)
}

// checkListener refuses a listener over which passwords would cross a network in the clear without a proxy for TLS.
func (c *Config) checkListener() error {
	host, port, err := net.SplitHostPort(c.Listen)
	if err == nil {
		_, err = net.LookupPort("tcp", port)
	}
	ip, _ := netip.ParseAddr(host)
	loopback, secure := host == "localhost" || ip.IsLoopback(), c.TLSCert != ""
	switch proxied := len(c.Proxies) > 0 && c.IsForwarded(); {
	case err != nil:
		return errors.New(`listen must be an address and a port, such as ":8443" or "127.0.0.1:8080"`)
	case secure != (c.TLSKey != ""):
		return errors.New("tls_cert and tls_key must be set together")
	case secure && c.site.Scheme == "http":
		return errors.New("url must begin with https://, because tls_cert is set")
	case secure, proxied, loopback && c.site.Scheme == "http":
		return nil
	case c.site.Scheme == "http":
		return errors.New("listen must be a loopback address, because url begins with http://")
	}
	return errors.New(`set tls_cert and tls_key. If a proxy ends TLS instead, set proxies to its addresses and ` +
		`proxy_header = "X-Forwarded-For"`)
}

func (c *Config) checkMethods() error {
	all := wire.MethodPasskey | wire.MethodPassword | wire.MethodProvider
	if c.Methods == nil {
		if c.methods = all; c.Provider == nil {
			c.methods &^= wire.MethodProvider
		}
		return nil
	}
	for _, name := range c.Methods {
		bit := slices.Index(all.Names(), name)
		if bit < 0 {
			return fmt.Errorf("methods has %.40q, but can have only passkey, password and provider", name)
		}
		c.methods |= 1 << bit
	}
	switch {
	case c.methods == 0:
		return errors.New("methods is empty, so nobody could sign in")
	case (c.methods&wire.MethodProvider != 0) != (c.Provider != nil):
		return errors.New(`methods must have "provider" exactly if there is a table [provider]`)
	}
	return nil
}
