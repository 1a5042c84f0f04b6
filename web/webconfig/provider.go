package webconfig

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strings"
)

// Provider is the table [provider].
type Provider struct {
	Name             string `toml:"name"`
	Issuer           string `toml:"issuer"`
	ClientID         string `toml:"client_id"`
	ClientSecretFile string `toml:"client_secret_file"`

	RequireAMR []string          `toml:"require_amr"`
	RequireACR []string          `toml:"require_acr"`
	Parameters map[string]string `toml:"parameters"`
}

func (p *Provider) check() error {
	if p == nil {
		return nil
	}
	if err := CheckProviderURL(p.Issuer); err != nil {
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
		if err := checkParameter(name, value); err != nil {
			return fmt.Errorf("provider.parameters.%s %w", name, err)
		}
	}
	u, _ := url.Parse(p.Issuer) // it has been checked
	p.Name = cmp.Or(strings.TrimSpace(p.Name), u.Hostname())
	return nil
}

// CheckProviderURL returns an error unless a URL uses TLS or stays on this host.
func CheckProviderURL(text string) error {
	u, err := url.Parse(text)
	if err != nil || u.Host == "" {
		return errors.New("must look like https://login.example.com")
	}
	ip, _ := netip.ParseAddr(u.Hostname())
	if u.Scheme != "https" && (u.Scheme != "http" || u.Hostname() != "localhost" && !ip.IsLoopback()) {
		return errors.New("must begin with https://, unless the provider runs on this host")
	}
	return nil
}

// checkParameter returns an error if the flow would break with this parameter in the authorization request.
func checkParameter(name, value string) error {
	switch name {
	case "client_id", "redirect_uri", "response_type", "response_mode", "state", "nonce", "code_challenge",
		"code_challenge_method", "max_age":
		return errors.New("cannot be changed")
	case "acr_values":
		return errors.New("would not be checked: set provider.require_acr instead")
	case "scope":
		if !slices.Contains(strings.Fields(value), "openid") {
			return errors.New("must include openid")
		}
	}
	return nil
}
