package doctor

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/ingress"
)

// unusedAfter is how long an account may go without a sign-in.
const unusedAfter = 90 * 24 * time.Hour

// Web has what is wrong with the files of sealmq-web, and the settings that weaken its firewall or its sign-in. The
// cluster does not know them.
type Web struct {
	File     string
	Refusal  error    // a setting that sealmq-web refuses on every host
	Exposed  []string // the paths of the secrets that it refuses, whichever user runs it
	Unusable error    // a file that it refuses on this host, as the user that the check has assumed

	Mode    string
	Skip    []int
	Proxies ingress.Ranges

	RequireAuthTime bool
	Provider        *WebProvider
}

// WebProvider has the settings with which sealmq-web demands a second factor from its provider.
type WebProvider struct{ RequireAMR, RequireACR []string }

// checkAccounts reports the accounts that have not been used for a long time. If there are accounts, it also notes when
// the settings of sealmq-web were not checked.
func (d *diagnosis) checkAccounts(s *Security) {
	for _, a := range s.Accounts {
		last, what := a.SignedIn, "last signed in at"
		if last.IsZero() {
			last, what = a.Created, "has not signed in since the account was created at"
		}
		if !a.Blocked && d.Now.Sub(last) > unusedAfter && !a.InvitedUntil.After(d.Now) {
			d.add(accountUnused, "person/"+a.Name, "the %s %s %s", a.Role, what, formatTime(last.UnixMilli())).
				advise("unless the person still needs access, remove the account: sealmq account rm %s", a.Name)
		}
	}
	if len(s.Accounts) > 0 && d.Web == nil {
		d.add(notChecked, "sealmq-web", "the settings of its firewall are in its own file").
			advise("on its host: sealmq doctor --web-config /etc/sealmq-web/web.toml")
	}
}

// checkWebStart reports why sealmq-web would not start.
func (d *diagnosis) checkWebStart(w *Web) {
	if w.Refusal != nil {
		d.add(webWouldNotStart, w.File, "%v", w.Refusal).advise("correct the setting before you restart sealmq-web")
	}
	for _, path := range w.Exposed {
		d.add(webSecretExposed, path, "other users can access this file, so sealmq-web would fail to start").
			advise("%s. If sealmq-web reads it through its group, use the mode 640. If somebody may have read it, "+
				"replace it", durable.HowToProtect(path, 0o600))
	}
	if w.Unusable != nil {
		d.add(webFileUnusable, w.File, "%v", w.Unusable).
			advise("unless sealmq-web sees other files or runs as another user, correct this before you restart it")
	}
}

// checkFirewall reports settings of sealmq-web that weaken its firewall or trust any proxy.
func (d *diagnosis) checkFirewall(w *Web) {
	if w.Proxies.HasAll() {
		d.add(anyProxy, w.File, "proxies includes every address, so a browser can choose its own address").
			advise("list only your proxies in the setting, and restart sealmq-web")
	}
	if w.Mode == "detect" {
		d.add(firewallDetects, w.File, `firewall = "detect", so the rule set refuses nothing`).
			advise("remove the setting, and restart sealmq-web. " +
				"For a false alarm, skip only its rule with firewall_skip")
	}
	if len(w.Skip) > 0 {
		d.add(firewallSkips, w.File, "firewall_skip has %s", strings.Trim(fmt.Sprint(w.Skip), "[]")).
			advise("remove the rules whose false alarms no longer occur, and restart sealmq-web")
	}
}

// checkSignInProvider reports that sealmq-web does not make its identity provider prove a recent sign-in or a second
// factor.
func (d *diagnosis) checkSignInProvider(w *Web) {
	if w.Provider == nil {
		return
	}
	if !w.RequireAuthTime {
		d.add(providerUnconfirmed, w.File, "require_auth_time is off, so a provider that omits auth_time can confirm "+
			"a sign-in without asking the person").
			advise("make the provider send auth_time, set require_auth_time = true above [provider], and restart " +
				"sealmq-web")
	}
	amr, acr := w.Provider.RequireAMR, w.Provider.RequireACR
	weakAMR, weakACR := slices.IndexFunc(amr, isOneFactorMethod), slices.IndexFunc(acr, isOneFactorClass)
	reportWeak := func(setting, value string) {
		d.add(providerOneFactor, w.File, "one value of %s is enough, and %q proves no second factor", setting, value).
			advise("keep only values that prove a second factor, and restart sealmq-web")
	}
	switch {
	case len(amr) > 0 && weakAMR < 0, len(acr) > 0 && weakACR < 0: // A sign-in must satisfy both settings.
	case weakAMR >= 0:
		reportWeak("require_amr", amr[weakAMR])
	case weakACR >= 0:
		reportWeak("require_acr", acr[weakACR])
	default:
		d.add(providerOneFactor, w.File, "[provider] has neither require_amr nor require_acr").
			advise("unless the provider always demands a second factor, set one of them, and restart sealmq-web")
	}
}

// isOneFactorMethod reports whether a value of the claim amr proves no second factor. Of the values of RFC 8176, only
// these name several factors, or something that a person must have.
func isOneFactorMethod(amr string) bool {
	return !slices.Contains([]string{"mfa", "hwk", "swk", "otp", "sc", "sms", "tel"}, amr)
}

// isOneFactorClass reports whether a value of the claim acr is known to need no second factor. Each provider defines
// its own values, so others cannot be judged.
func isOneFactorClass(acr string) bool {
	return acr == "0" || acr == "1" || strings.Contains(acr, ":1fa:") || strings.Contains(acr, ":classes:Password")
}
