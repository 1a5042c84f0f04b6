package webconfig

import (
	"fmt"
	"strings"

	"github.com/sealmq/sealmq/internal/sys/ingress"
)

// MaxRate is the highest rate_limit.
const MaxRate = 1_000_000

// The Core Rule Set numbers its rules within this range.
const firstRule, lastRule = 900_000, 999_999

// Firewall has the firewall's settings, which are top-level keys of web.toml. The zero value is the default.
type Firewall struct {
	// Allow has the address ranges of the clients. If it is empty, every address is allowed.
	Allow []string `toml:"allow"`
	// Proxies has the address ranges of the proxies that name their clients.
	Proxies []string `toml:"proxies"`
	// ProxyHeader is how they do so: "PROXY" (the default) or "X-Forwarded-For".
	ProxyHeader string `toml:"proxy_header"`
	// RateLimit is the number of requests a second that one address may sustain.
	RateLimit int `toml:"rate_limit"`
	// Mode is "block" (the default), or "detect" to only log what the rule set would refuse.
	Mode string `toml:"firewall"`
	// Skip has the ids of rules that are switched off.
	Skip []int `toml:"firewall_skip"`
}

// IsForwarded reports whether the proxies send X-Forwarded-For instead of a PROXY header.
func (f Firewall) IsForwarded() bool { return strings.EqualFold(f.ProxyHeader, "X-Forwarded-For") }

// Policy returns the settings allow and proxies.
func (f Firewall) Policy() (p ingress.Policy, err error) {
	p.Allow, err = parseRanges("allow", f.Allow)
	if err != nil {
		return p, err
	}
	p.Proxies, err = parseRanges("proxies", f.Proxies)
	return p, err
}

func parseRanges(setting string, items []string) (ingress.Ranges, error) {
	if len(items) == 1 && items[0] == "" { // It would be an empty list, which allows everybody.
		return nil, fmt.Errorf("%s has an empty entry: name a range such as 10.2.0.0/16", setting)
	}
	ranges, err := ingress.ParseRanges(strings.Join(items, ","))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", setting, err)
	}
	return ranges, nil
}

func (f Firewall) check() error {
	switch _, err := f.Policy(); {
	case err != nil:
		return err
	case f.ProxyHeader != "" && !f.IsForwarded() && !strings.EqualFold(f.ProxyHeader, "PROXY"):
		return fmt.Errorf(`proxy_header must be "PROXY" or "X-Forwarded-For", not %.40q`, f.ProxyHeader)
	case f.ProxyHeader != "" && len(f.Proxies) == 0:
		return fmt.Errorf("proxy_header needs proxies: list the addresses that may send %s", f.ProxyHeader)
	case f.RateLimit < 0 || f.RateLimit > MaxRate:
		return fmt.Errorf("rate_limit must be between 1 and %d requests a second, not %d", MaxRate, f.RateLimit)
	case f.Mode != "" && f.Mode != "block" && f.Mode != "detect":
		return fmt.Errorf(`firewall must be "block" or "detect", not %.40q`, f.Mode)
	}
	for _, id := range f.Skip {
		if id < firstRule || id > lastRule {
			return UnknownRuleError(id)
		}
	}
	return nil
}

// UnknownRuleError returns the error for an id in firewall_skip that cannot be skipped.
func UnknownRuleError(id int) error {
	return fmt.Errorf("firewall_skip: %d is not a rule that detects attacks; "+
		"take the id from the log's line about a refusal", id)
}
