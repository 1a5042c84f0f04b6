package web

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/BurntSushi/toml"

	"github.com/sealmq/sealmq/internal/login"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/web/account"
	"github.com/sealmq/sealmq/web/firewall"
	"github.com/sealmq/sealmq/web/provider"
	"github.com/sealmq/sealmq/wire"
)

// Config is the content of web.toml. docs/reference/web.md describes the settings.
type Config struct {
	URL         string          `toml:"url"`
	PreviousURL string          `toml:"previous_url"`
	Listen      string          `toml:"listen"`
	TLSCert     string          `toml:"tls_cert"`
	TLSKey      string          `toml:"tls_key"`
	Context     string          `toml:"context"`
	KeyFile     string          `toml:"key_file"`
	Methods     []string        `toml:"methods"`
	Provider    *ProviderConfig `toml:"provider"`
	// RequireAuthTime stands outside [provider], so that a new file can have it before it has a provider.
	RequireAuthTime bool `toml:"require_auth_time"`
	firewall.Config

	site    *url.URL
	methods wire.SignInMethods
}

// ProviderConfig is the table [provider].
type ProviderConfig struct {
	Name             string `toml:"name"`
	Issuer           string `toml:"issuer"`
	ClientID         string `toml:"client_id"`
	ClientSecretFile string `toml:"client_secret_file"`

	RequireAMR []string          `toml:"require_amr"`
	RequireACR []string          `toml:"require_acr"`
	Parameters map[string]string `toml:"parameters"`
}

// A ConfigError is a reason not to run that a restart does not cure.
type ConfigError struct{ error }

func (e ConfigError) Unwrap() error { return e.error }

// LoadConfig reads and checks a web.toml. The paths in the result no longer depend on the file's directory.
func LoadConfig(path string) (*Config, error) {
	c := &Config{Context: "context.toml", KeyFile: "web.key"}
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, ConfigError{fmt.Errorf("%w. Create the configuration with: sealmq issuer new NAME --people --out "+
			"DIR --url URL", err)}
	}
	meta, err := toml.Decode(string(text), c)
	if unknown := meta.Undecoded(); err == nil && len(unknown) > 0 {
		if err = fmt.Errorf("there is no setting %s", unknown[0]); len(unknown[0]) > 1 && unknown[0][0] == "provider" {
			err = fmt.Errorf("%w. Settings that are not the provider's must stand above [provider]", err)
		}
	}
	if err == nil {
		err = cmp.Or(c.checkURL(), c.checkListener(), c.checkMethods(), c.Provider.check())
	}
	if err != nil {
		return nil, ConfigError{fmt.Errorf("%s: %w", path, err)}
	}
	paths := []*string{&c.TLSCert, &c.TLSKey, &c.Context, &c.KeyFile}
	if c.Provider != nil {
		paths = append(paths, &c.Provider.ClientSecretFile)
	}
	for _, p := range paths {
		if *p != "" && !filepath.IsAbs(*p) {
			*p = filepath.Join(filepath.Dir(path), *p)
		}
	}
	return c, nil
}

func (c *Config) checkURL() (err error) {
	if c.site, err = login.ParseURL(c.URL); err != nil {
		return fmt.Errorf("url %w", err)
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

// checkListener refuses a listener over which passwords would cross a network in the clear without a proxy for TLS.
func (c *Config) checkListener() error {
	host, _, err := net.SplitHostPort(c.Listen)
	ip, _ := netip.ParseAddr(host)
	loopback, secure := host == "localhost" || ip.IsLoopback(), c.TLSCert != ""
	switch proxied := len(c.Proxies) > 0 && strings.EqualFold(c.ProxyHeader, "X-Forwarded-For"); {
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
			return fmt.Errorf("methods has %q, but can have only passkey, password and provider", name)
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

func (p *ProviderConfig) check() error {
	if p == nil {
		return nil
	}
	if err := provider.CheckURL(p.Issuer); err != nil {
		return fmt.Errorf("provider.issuer %w", err)
	}
	if p.ClientID == "" {
		return errors.New("provider.client_id is missing")
	}
	isNoWord := func(s string) bool { return s == "" || strings.ContainsAny(s, " \t") }
	for name, values := range map[string][]string{"require_amr": p.RequireAMR, "require_acr": p.RequireACR} {
		if values != nil && len(values) == 0 || slices.ContainsFunc(values, isNoWord) {
			return fmt.Errorf("provider.%s must list at least one value, each without spaces", name)
		}
	}
	for name, value := range p.Parameters {
		if err := provider.CheckParameter(name, value); err != nil {
			return fmt.Errorf("provider.parameters.%s %w", name, err)
		}
	}
	u, _ := url.Parse(p.Issuer) // it has been checked
	p.Name = cmp.Or(strings.TrimSpace(p.Name), u.Hostname())
	return nil
}

// readSecret reads a file that no other user may access.
func readSecret(setting, path string) ([]byte, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", setting, err)
	}
	if durable.Exposed(path, info) {
		return nil, fmt.Errorf("%s: other users can access %s: %s", setting, path, durable.HowToProtect(path, 0o600))
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", setting, err)
	}
	return []byte(strings.TrimSpace(string(text))), nil
}

func (c *Config) readKey() (*account.Key, error) {
	text, err := readSecret("key_file", c.KeyFile)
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
