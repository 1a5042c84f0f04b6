package doctor

import (
	"fmt"
	"strings"
	"time"
)

// unusedAfter is how long an account may go without a sign-in.
const unusedAfter = 90 * 24 * time.Hour

// Web has the settings of sealmq-web that weaken its firewall. The cluster does not know them.
type Web struct {
	File string `toml:"-"`
	Mode string `toml:"firewall"`
	Skip []int  `toml:"firewall_skip"`
}

func (d *diagnosis) accounts(s *Security) {
	for _, a := range s.Accounts {
		last, what := a.SignedIn, "last signed in at"
		if last.IsZero() {
			last, what = a.Created, "has not signed in since the account was created at"
		}
		if !a.Blocked && d.Now.Sub(last) > unusedAfter && !a.InvitedUntil.After(d.Now) {
			d.add(accountUnused, "person/"+a.Name, "the %s %s %s", a.Role, what, moment(last.UnixMilli())).
				next("unless the person still needs access: sealmq account rm %s", a.Name)
		}
	}
	if len(s.Accounts) > 0 && d.Web == nil {
		d.add(notChecked, "sealmq-web", "the settings of its firewall are in its own file").
			next("on its host: sealmq doctor --web-config /etc/sealmq-web/web.toml")
	}
}

func (d *diagnosis) firewall(w *Web) {
	if w.Mode == "detect" {
		d.add(firewallDetects, w.File, `firewall = "detect", so the rule set refuses nothing`).
			next("remove the setting, and restart sealmq-web. For a false alarm, skip only its rule with firewall_skip")
	}
	if len(w.Skip) > 0 {
		d.add(firewallSkips, w.File, "firewall_skip has %s", strings.Trim(fmt.Sprint(w.Skip), "[]")).
			next("remove the rules whose false alarms no longer occur, and restart sealmq-web")
	}
}
