package firewall

import (
	"fmt"
	"iter"
	"net/http"
	"net/url"
	"slices"
	"strings"

	coreruleset "github.com/corazawaf/coraza-coreruleset/v4"
	"github.com/corazawaf/coraza/v3"
	"github.com/corazawaf/coraza/v3/experimental"
	"github.com/corazawaf/coraza/v3/types"

	"github.com/sealmq/sealmq/web/webconfig"
)

// directives load the rules for requests at paranoia level 1. Coraza reads no body and keeps no log of its own.
const directives = `
SecRuleEngine On
SecRequestBodyAccess Off
SecResponseBodyAccess Off
SecAuditEngine Off
Include @crs-setup.conf.example
Include @owasp_crs/REQUEST-*.conf
`

// maxMatches limits the length of a line in the log.
const maxMatches = 8

// hiddenHeaders are kept from the rule set, because they have secrets or repeat the URL, which has names.
var hiddenHeaders = []string{
	"Authorization", "Cookie", "Origin", "Proxy-Authorization", "Referer",
	"X-Envoy-Original-Path", "X-Forwarded-Uri", "X-Original-Uri", "X-Original-Url", "X-Replaced-Path",
}

// isHidden reports whether a header is kept from the rule set. That includes those in which a proxy passes on a client
// certificate, whose encoded line breaks look like an attack. Operators choose their names. No page reads them.
func isHidden(name string) bool {
	lower := strings.ToLower(name)
	return slices.Contains(hiddenHeaders, name) || strings.Contains(lower, "cert") || strings.Contains(lower, "ssl")
}

// weight returns how many requests r counts as. The rule set's work grows with the size and number of the headers.
func weight(r *http.Request) int {
	const perHeader, perRequest = 32, 2048 // bytes
	size := 0
	for name, value := range inspectedHeaders(r) {
		size += perHeader + len(name) + len(value)
	}
	return 1 + size/perRequest
}

func inspectedHeaders(r *http.Request) iter.Seq2[string, string] {
	return func(yield func(name, value string) bool) {
		for name, values := range r.Header {
			if isHidden(name) {
				continue
			}
			for _, value := range values {
				if !yield(name, value) {
					return
				}
			}
		}
	}
}

// ruleSet is the OWASP Core Rule Set in Coraza.
type ruleSet struct{ waf coraza.WAF }

func newRuleSet(skip []int) (*ruleSet, error) {
	skippable := map[int]bool{}
	config := experimental.WAFConfigWithRuleObserver(coraza.NewWAFConfig(), func(rule types.RuleMetadata) {
		skippable[rule.ID()] = detects(rule)
	}).WithRootFS(coreruleset.FS).WithDirectives(directives)
	for _, id := range skip {
		config = config.WithDirectives(fmt.Sprint("SecRuleRemoveById ", id))
	}
	waf, err := coraza.NewWAF(config)
	if err != nil {
		return nil, fmt.Errorf("the firewall cannot start; it needs a writable directory in TMPDIR: %w", err)
	}
	for _, id := range skip {
		if !skippable[id] {
			return nil, webconfig.UnknownRuleError(id)
		}
	}
	return &ruleSet{waf}, nil
}

// detects reports whether a rule looks at the request. The others set the rule set up and add the scores, and without
// one of them nothing would be refused.
func detects(rule types.RuleMetadata) bool {
	return slices.ContainsFunc(rule.Tags(), func(tag string) bool { return strings.HasPrefix(tag, "paranoia-level/") })
}

// judge reports whether the rules refuse a request, and describes the rules that have matched.
func (s *ruleSet) judge(r *http.Request, free url.Values) (matches []string, refused bool) {
	tx := s.waf.NewTransaction()
	defer tx.Close()
	tx.ProcessURI("/", r.Method, r.Proto)
	tx.AddRequestHeader("Host", "sealmq-web") // The server has compared the real one with its URL.
	for name, value := range inspectedHeaders(r) {
		tx.AddRequestHeader(name, value)
	}
	for name, values := range free {
		for _, value := range values {
			tx.AddPostRequestArgument(name, value)
		}
	}
	if tx.ProcessRequestHeaders() == nil {
		if stop, err := tx.ProcessRequestBody(); stop == nil && err == nil {
			return nil, false
		}
	}
	for _, m := range tx.MatchedRules() {
		if detects(m.Rule()) && len(matches) < maxMatches {
			matches = append(matches, describe(m))
		}
	}
	return matches, true
}

// describe returns a text such as "942100 attack-sqli in ARGS:reason". A rule's own message may quote the value.
func describe(m types.MatchedRule) string {
	text := fmt.Sprint(m.Rule().ID())
	tags := m.Rule().Tags()
	if i := slices.IndexFunc(tags, func(tag string) bool { return strings.HasPrefix(tag, "attack-") }); i >= 0 {
		text += " " + tags[i]
	}
	if places := m.MatchedDatas(); len(places) > 0 {
		text += strings.TrimSuffix(fmt.Sprintf(" in %s:%.40s", places[0].Variable().Name(), places[0].Key()), ":")
	}
	return text
}
