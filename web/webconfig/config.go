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
	"reflect"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"github.com/sealmq/sealmq/internal/login"
	"github.com/sealmq/sealmq/internal/sys/textfile"
	"github.com/sealmq/sealmq/internal/sys/tomlfile"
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
	site    *url.URL
	methods wire.SignInMethods

	unknown             *tomlfile.Value // the first key that is no setting
	isUnknownInProvider bool
}

// Parse decodes the text of the web.toml at path. It fails only if the text is no such file at all: [Config.Check]
// judges the settings. The paths in the result do not depend on the file's directory.
func Parse(path string, text []byte) (*Config, error) {
	text, err := textfile.Decode("", text)
	if err != nil {
		return nil, err
	}
	root, err := tomlfile.Parse("", text, tomlfile.MaxSettings) // The limit keeps the decoder quick.
	if err != nil {
		return nil, err
	}
	c := &Config{Context: "context.toml", KeyFile: "web.key", dir: filepath.Dir(path)}
	if err := toml.Unmarshal(text, c); err != nil {
		if wrong, is := errors.AsType[*toml.DecodeError](err); is {
			line, _ := wrong.Position()
			err = fmt.Errorf("line %d: the value of %.100s has the wrong type", line, strings.Join(wrong.Key(), "."))
		}
		return nil, err
	}
	if c.URL == "" {
		return nil, errors.New(`url is missing. It must look like "https://mq.example.com"`)
	}
	c.unknown = findUnknown[Config](root)
	if provider := root.Get("provider"); provider != nil && c.unknown == nil {
		c.unknown = findUnknown[Provider](provider)
		c.isUnknownInProvider = c.unknown != nil
	}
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

// findUnknown returns the first key of a table that the struct T lacks, or nil. Like the decoder, it ignores case.
func findUnknown[T any](table *tomlfile.Value) *tomlfile.Value {
	fields := reflect.VisibleFields(reflect.TypeFor[T]())
	for _, v := range table.Items {
		isItsField := func(f reflect.StructField) bool { return strings.EqualFold(f.Tag.Get("toml"), v.Key) }
		if v.Key == "" || !slices.ContainsFunc(fields, isItsField) {
			return v
		}
	}
	return nil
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
	switch {
	case c.unknown == nil:
		return nil
	case c.isUnknownInProvider:
		return c.unknown.Fail("there is no setting provider.%.100s. Settings that are not the provider's must stand "+
			"above [provider]", c.unknown.Key)
	}
	return c.unknown.Fail("there is no setting %.100s", c.unknown.Key)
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
