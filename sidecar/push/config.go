package push

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/parse"
	"github.com/sealmq/sealmq/wire"
)

// The defaults and limits of a [Config].
const (
	DefaultConcurrency = 8
	MaxConcurrency     = 1000
	DefaultTimeout     = 30 * time.Second
	MaxTimeout         = time.Hour
	DefaultMaxBody     = 64 << 20
)

// Config has the values of the flags that begin with --push. A number that is zero selects its default.
type Config struct {
	Destinations []string // each is MAILBOX=URL
	SecretFile   string   // of the webhooks that SecretFor does not name
	SecretFor    []string // each is MAILBOX=FILE
	Allow        []string // addresses and CIDR ranges that may be dialled with TLS
	CAFile       string   // replaces the system's certificate authorities
	Concurrency  int      // requests at a time, for each webhook
	Timeout      time.Duration
	MaxBody      int64 // a larger message becomes a dead letter
	Expired      bool  // also push requeued messages that are too old for other receivers
}

// settings is a Config that was checked.
type settings struct {
	destinations []destination
	guard        guard
	roots        *x509.CertPool // nil for those of the system
	concurrency  int
	timeout      time.Duration
	maxBody      int64
}

// A destination names the webhook of a mailbox or pattern.
type destination struct {
	mailbox    string
	url        *url.URL
	secretFile string
}

func (c *Config) parse() (s settings, err error) {
	s.concurrency, s.timeout = cmp.Or(c.Concurrency, DefaultConcurrency), cmp.Or(c.Timeout, DefaultTimeout)
	s.maxBody = cmp.Or(c.MaxBody, DefaultMaxBody)
	switch {
	case s.concurrency < 1 || s.concurrency > MaxConcurrency:
		return s, fail.Usage("--push-concurrency must be from 1 to %d", MaxConcurrency)
	case s.timeout < 0 || s.timeout > MaxTimeout:
		return s, fail.Usage("--push-timeout must be above zero, and at most 1h")
	case s.maxBody < 0:
		return s, fail.Usage("--push-max-body must be above zero")
	}
	for _, text := range c.Allow {
		allowed, err := parseRange(text)
		if err != nil {
			return s, fail.Usage("--push-allow %q: expected an address or a range, such as 10.2.0.0/16", text)
		}
		s.guard = append(s.guard, allowed)
	}
	for i, text := range c.Destinations {
		d, err := parseDestination(text, s.guard)
		if err != nil {
			return s, fail.Usage("--push number %d: %v", i+1, err)
		}
		for _, earlier := range s.destinations {
			if org.PatternsOverlap(earlier.mailbox, d.mailbox) {
				return s, fail.Usage("--push: %s and %s overlap, so each message would go to only one of "+
					"the webhooks, at random: give each mailbox one webhook", earlier.mailbox, d.mailbox)
			}
		}
		s.destinations = append(s.destinations, d)
	}
	if err := c.assignSecrets(s.destinations); err != nil {
		return s, err
	}
	if c.CAFile != "" {
		s.roots, err = readRoots(c.CAFile)
	}
	return s, err
}

// assignSecrets gives each destination its secret file.
func (c *Config) assignSecrets(all []destination) error {
	for _, text := range c.SecretFor {
		mailbox, file, _ := strings.Cut(text, "=")
		i := slices.IndexFunc(all, func(d destination) bool { return d.mailbox == mailbox })
		if i < 0 || file == "" || all[i].secretFile != "" {
			return fail.Usage("--push-secret-for must be MAILBOX=FILE, at most once for each MAILBOX in --push")
		}
		all[i].secretFile = file
	}
	for i := range all {
		all[i].secretFile = cmp.Or(all[i].secretFile, c.SecretFile)
		if all[i].secretFile == "" {
			return fail.Usage("--push needs --push-secret FILE, with which the webhook verifies its requests; " +
				"the file is created if it is missing")
		}
	}
	return nil
}

// parseDestination reads MAILBOX=URL. Its errors do not repeat the text, because a URL may contain a secret.
func parseDestination(text string, g guard) (d destination, err error) {
	mailbox, address, found := strings.Cut(text, "=")
	if !found || wire.CheckPattern(mailbox) != nil {
		return d, errors.New("expected MAILBOX=URL with a mailbox name or a pattern, " +
			"such as 'orders.>=http://127.0.0.1:8000/hook'")
	}
	u, err := url.Parse(address)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" {
		return d, errors.New("expected a URL that begins with http:// or https:// and names a host")
	}
	if port, err := strconv.ParseUint(portOf(u), 10, 16); err != nil || port == 0 {
		return d, errors.New("the port of the URL must be from 1 to 65535")
	}
	switch {
	case u.User != nil:
		return d, errors.New("the URL must not contain a user name or password: let the webhook verify the signature")
	case u.Fragment != "":
		return d, errors.New("the URL has a fragment, which is never sent: remove it, or write # as %23")
	}
	if ip, err := netip.ParseAddr(u.Hostname()); err == nil {
		return destination{mailbox: mailbox, url: u}, g.check(ip, u.Scheme == "https")
	}
	if u.Scheme == "http" && !isLocalhost(u.Hostname()) {
		return d, fmt.Errorf("http:// is allowed only for localhost and loopback addresses: for %q, use https:// "+
			"and list its addresses in --push-allow", u.Hostname())
	}
	return destination{mailbox: mailbox, url: u}, nil
}

func portOf(u *url.URL) string {
	if u.Scheme == "https" {
		return cmp.Or(u.Port(), "443")
	}
	return cmp.Or(u.Port(), "80")
}

func readRoots(path string) (*x509.CertPool, error) {
	pem, err := parse.SmallFile(path)
	if err != nil {
		return nil, fail.Usage("--push-ca %s: %s", path, fail.FileReason(err))
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(pem) {
		return nil, fail.Usage("--push-ca %s: the file contains no certificate in PEM format", path)
	}
	return roots, nil
}
