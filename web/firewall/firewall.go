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
	"github.com/sealmq/sealmq/web/webconfig"
)

const (
	maxConnections  = 2048
	maxProxyHeaders = 256 // connections that wait for their PROXY header
	defaultRate     = 20
	burstSeconds    = 10
)

// Firewall is safe for concurrent use.
type Firewall struct {
	policy    ingress.Policy
	forwarded bool // proxies send X-Forwarded-For instead of a PROXY header
	detect    bool
	rules     *ruleSet
	visitors  *visitors
	log       *slog.Logger
}

// New compiles the rule set for settings that were checked. It fails if they skip a rule that it lacks.
func New(c webconfig.Firewall, log *slog.Logger) (*Firewall, error) {
	policy, err := c.Policy()
	if err != nil {
		return nil, err
	}
	rules, err := newRuleSet(c.Skip)
	if err != nil {
		return nil, err
	}
	return &Firewall{
		policy: policy, forwarded: c.IsForwarded(), detect: c.Mode == "detect", rules: rules, log: log,
		visitors: newVisitors(rate.Limit(cmp.Or(c.RateLimit, defaultRate))),
	}, nil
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
