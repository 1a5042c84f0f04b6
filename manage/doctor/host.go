package doctor

import (
	"cmp"
	"errors"
	"slices"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/sys/shell"
	"github.com/sealmq/sealmq/wire"
)

// onItsHost is the command that diagnoses a node on its own host, for when the node does not answer.
const onItsHost = "sealmq doctor --config /etc/sealmq/config.toml"

// checkThisHost reports problems on the machine that runs the diagnosis: with its context, its connection to the
// cluster, its files and certificates, and the node and systemd unit on it.
func (d *diagnosis) checkThisHost() {
	if d.Context != nil {
		d.add(contextUnusable, "", "%v", d.Context).
			advise("fix the file, or use a different one: sealmq --context FILE doctor")
	}
	if d.Unreachable != nil {
		next := "on a node's host: " + onItsHost
		if e, ok := errors.AsType[*client.Error](d.Unreachable); ok && e.Code == client.CodeUnauthenticated {
			next = cmp.Or(e.Hint, next) // The nodes work, but refuse this client.
		}
		d.add(clusterUnreachable, "", "%s", errorWithoutHint(d.Unreachable)).advise("%s", next)
	}
	for _, f := range d.Foreign {
		d.add(foreignFiles, f.Dir, "user %s cannot use %d of the files; for example, %s belongs to %s",
			f.User, f.Count, f.First, f.Owner).
			advise("chown -RH %s %s", f.User, shell.Quote(f.Dir))
	}
	for path, lives := range d.Certificates {
		for _, life := range lives {
			c := wire.CertificateInfo(life)
			d.checkCertificateDates(path, c, !isTemporary(c))
		}
	}
	h := d.Host
	if h == nil {
		return
	}
	unit := "sealmq"
	if h.Unit != nil {
		unit = shell.Quote(h.Unit.Name)
		d.checkUnit(h.Unit)
		d.checkRequiredPaths(h)
	}
	if h.Refusal != nil {
		d.add(wouldNotStart, h.Config, "%v", h.Refusal).
			advise("%s. Then: sealmq config check %s", cmp.Or(h.Advice, "fix this error"), shell.Quote(h.Config))
	}
	for _, err := range h.Late {
		d.add(addressMissing, h.Node, "%v", err).
			advise("correct the address in %s, or wait until the host has it. To check: ip address", h.Config)
	}
	if h.Stopped {
		d.add(nodeStopped, h.Node, "no process is using the node's data directory").
			advise("find out why it stopped with journalctl -e -u %s, then: systemctl start %[1]s", unit)
	}
	if d.Status != nil && h.Node != "" {
		d.checkMembership(h, unit)
	}
}

// checkMembership reports that the node on this host is not a member of the running cluster, or runs with other
// settings than its file has.
func (d *diagnosis) checkMembership(h *Host, unit string) {
	i := slices.IndexFunc(d.Status.Nodes, func(n admin.NodeStatus) bool { return n.Node == h.Node })
	switch {
	case h.Cluster != d.Status.Cluster:
		d.add(notAMember, h.Node, "the node's cluster.id is %s, but the running cluster's is %s",
			h.Cluster, d.Status.Cluster).
			advise("install the files that were generated for this cluster, then: sealmq config check %s",
				shell.Quote(h.Config))
	case i < 0:
		d.add(notAMember, h.Node, "the node has not been added, has never connected, or was removed").
			advise("unless sealmq node ls --all lists it: sealmq node add %s=HOST:PORT", h.Node)
	case d.Status.Nodes[i].Info != nil:
		info := d.Status.Nodes[i].Info
		running := append([]wire.NodeSetting{{Key: "zone", Value: info.Zone}}, info.Settings...)
		for _, s := range append([]wire.NodeSetting{{Key: "zone", Value: h.Zone}}, h.Settings...) {
			i := slices.IndexFunc(running, func(r wire.NodeSetting) bool { return r.Key == s.Key })
			if i >= 0 && running[i] != s {
				d.add(restartPending, s.Key, "%s sets %q, but %s is running with %q", h.Config, s.Value, h.Node,
					running[i].Value).
					advise("unless the unit overrides the setting, restart the node: systemctl restart %s", unit)
			}
		}
	}
}

// checkUnit reports why a systemd unit would not start the node at boot, restart it after a failure, or wait for the
// network.
func (d *diagnosis) checkUnit(u *Unit) {
	quoted := shell.Quote(u.Name)
	for _, path := range u.LostCredentials {
		d.add(wouldNotStart, u.Name, "the unit loads the credential %s, which does not exist", path).
			advise("put the file back. If it was a former root key, remove its line from the drop-in that systemctl "+
				"cat %s shows, then: systemctl daemon-reload", quoted)
	}
	switch {
	case u.Masked:
		d.add(unitNotEnabled, u.Name,
			"the unit is masked").advise("systemctl unmask %s && systemctl enable %[1]s", quoted)
		return
	case u.Enabled:
	case u.Last("WantedBy") == "" && u.Last("RequiredBy") == "":
		d.add(unitNotEnabled, u.Name, "%s has no [Install] section, so enabling it does nothing", u.Path).
			advise("systemctl add-wants multi-user.target %s", quoted)
	default:
		d.add(unitNotEnabled, u.Name, "the unit is not enabled").advise("systemctl enable %s", quoted)
	}
	switch restart := cmp.Or(u.Last("Restart"), "no"); {
	case restart != "on-failure" && restart != "always":
		d.add(unitGivesUp, u.Name, "the unit has Restart=%s", restart).
			advise("set Restart=on-failure and RestartSec=5 under [Service]: systemctl edit %s", quoted)
	case u.Last("StartLimitIntervalSec") != "0" && u.Last("RestartSec") == "":
		d.add(unitGivesUp, u.Name,
			"systemd gives up after five failed starts in a row, for example before the clock is set").
			advise("set RestartSec=5 under [Service]: systemctl edit %s", quoted)
	}
	if !slices.Contains(u.Values["After"], "network-online.target") {
		d.add(unitStartsEarly, u.Name, "After= does not include network-online.target").
			advise("add it to Wants= and After= under [Unit]: systemctl edit %s", quoted)
	}
}
