// Package firewall guards an HTTP server that faces strangers. Its checks run from the cheapest to the most expensive:
// the client's address ([Firewall.Listen] and [Firewall.Guard]), the rate of its requests (Guard), and the OWASP Core
// Rule Set ([Firewall.Inspect]). The server checks its own model of each route between the last two.
//
// Every refusal has an id, which the client sees and the log explains. The log never has the value of a field.
package firewall

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"golang.org/x/time/rate"

	"github.com/sealmq/sealmq/internal/sys/ingress"
	"github.com/sealmq/sealmq/internal/sys/share"
	"github.com/sealmq/sealmq/internal/sys/throttle"
)

const (
	maxConnections  = 2048
	maxProxyHeaders = 256 // connections that wait for their PROXY header
	defaultRate     = 20
	maxRate         = 1_000_000
	burstSeconds    = 10
)

// Config has the firewall's settings, which are top-level keys of web.toml. The zero value is the default.
type Config struct {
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

// Firewall is safe for concurrent use.
type Firewall struct {
	policy    ingress.Policy
	forwarded bool // proxies send X-Forwarded-For instead of a PROXY header
	detect    bool
	rules     *ruleSet
	visitors  *visitors
	log       *slog.Logger
}

// New checks the settings and compiles the rule set. An error names the setting that is wrong.
func New(c Config, log *slog.Logger) (*Firewall, error) {
	f := &Firewall{
		forwarded: strings.EqualFold(c.ProxyHeader, forwardedFor), detect: c.Mode == "detect", log: log,
		visitors: newVisitors(rate.Limit(cmp.Or(c.RateLimit, defaultRate))),
	}
	var err error
	if f.policy.Allow, err = parseRanges("allow", c.Allow); err != nil {
		return nil, err
	}
	if f.policy.Proxies, err = parseRanges("proxies", c.Proxies); err != nil {
		return nil, err
	}
	switch {
	case c.ProxyHeader != "" && !f.forwarded && !strings.EqualFold(c.ProxyHeader, "PROXY"):
		return nil, fmt.Errorf(`proxy_header must be "PROXY" or %q, not %.40q`, forwardedFor, c.ProxyHeader)
	case c.ProxyHeader != "" && len(c.Proxies) == 0:
		return nil, fmt.Errorf("proxy_header needs proxies: list the addresses that may send %s", c.ProxyHeader)
	case c.RateLimit < 0 || c.RateLimit > maxRate:
		return nil, fmt.Errorf("rate_limit must be between 1 and %d requests a second, not %d", maxRate, c.RateLimit)
	case c.Mode != "" && c.Mode != "block" && !f.detect:
		return nil, fmt.Errorf(`firewall must be "block" or "detect", not %.40q`, c.Mode)
	}
	if f.rules, err = newRuleSet(c.Skip); err != nil {
		return nil, err
	}
	return f, nil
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

// Listen wraps the listener below TLS. It reads PROXY headers, applies the allow-list and limits the number of
// connections. With X-Forwarded-For, only a request tells who the client is, so [Firewall.Guard] applies the list.
func (f *Firewall) Listen(inner net.Listener) net.Listener {
	if !f.forwarded {
		repeated := throttle.New(f.log, time.Minute)
		inner = f.policy.Listen(inner, share.NewLobby(maxProxyHeaders), func(remote net.Addr, why error) {
			repeated.Warn("connection refused by address", "remote", remote, "reason", why)
		})
	}
	return &limitedListener{inner, share.NewLobby(maxConnections)}
}

// Refusal is what a client is told about a request that [Firewall.Guard] has refused.
type Refusal struct {
	Status int
	ID     string
	Reason string // one or two sentences
}

// cause is a reason for which Guard refuses requests.
type cause struct {
	status        int
	logged, shown string
}

var (
	noClient = cause{http.StatusBadRequest, "the address is in proxies, but has sent no valid " + forwardedFor,
		"The proxy in front of this site has not passed on your address. Tell the site's operator."}
	notAllowed = cause{http.StatusForbidden, "the address is not in allow",
		"This site does not accept requests from your network."}
	tooFast = cause{http.StatusTooManyRequests, "the address has exceeded rate_limit",
		"Too many requests have come from your address. Wait a few seconds, and try again."}
)

// Guard returns a handler that finds the client's address, and passes the request on to next if the address is allowed
// and within its rate. Otherwise it calls refuse, which writes the response.
func (f *Firewall) Guard(next http.Handler, refuse func(http.ResponseWriter, *http.Request, Refusal)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		client, known, now := peer(r), true, time.Now()
		if f.forwarded && f.policy.Proxies.Contains(client) {
			client, known = forwardedClient(r, f.policy.Proxies)
		}
		r = r.WithContext(context.WithValue(r.Context(), addressKey{}, client))
		var why cause
		switch {
		case !known:
			why = noClient
		case !f.policy.Allows(client):
			why = notAllowed
		case !f.visitors.admit(client, weight(r), now):
			why = tooFast
			w.Header().Set("Retry-After", "1")
		default:
			next.ServeHTTP(w, r)
			return
		}
		id, isNew := f.visitors.refusalID(client, why, now)
		if isNew {
			f.log.Warn("request refused", "id", id, "address", client, "reason", why.logged)
		}
		refuse(w, r, Refusal{Status: why.status, ID: id, Reason: why.shown})
	})
}

// Inspect runs the rule set on the headers of a request and on its fields of free text. It returns the id of the
// refusal, or "" if the request may pass.
//
// The rule set gets neither the path nor any other field: it would refuse ordinary passwords and names.
func (f *Firewall) Inspect(r *http.Request, free url.Values) (refusalID string) {
	matches, refused := f.rules.judge(r, free)
	if !refused {
		return ""
	}
	id, message := newID(), "request refused"
	if f.detect {
		message = `request passed only because of firewall = "detect"`
	}
	f.log.Warn(message, "id", id, "address", Address(r), "route", cmp.Or(r.Pattern, r.Method),
		"rules", strings.Join(matches, ", "))
	if f.detect {
		return ""
	}
	return id
}

// newID returns an id that is short enough to be read out.
func newID() string { return rand.Text()[:10] }
