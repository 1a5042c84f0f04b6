package doctor

import (
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/wire"
)

const (
	// oldAfter is the age from which a build or a node's data keys count as old.
	oldAfter = 365 * 24 * time.Hour
	// verifyWithin is the greatest age that the newest verified backup should have.
	verifyWithin = 31 * 24 * time.Hour
)

const rootKeyCheck = "root key"

const allowAdvice = "make sure that a firewall restricts the port, or set "

// nodeRisks has the finding for each risk that a node can report. name says what was checked.
var nodeRisks = []struct {
	risk                 wire.Risks
	kind                 Kind
	name, evidence, next string
}{
	{wire.RiskCAOnHost, caOnNode, "CA keys",
		"a directory ca/ with private keys is beside the node's files, so whoever breaks in can issue any certificate",
		"move ca/ to a machine that runs no node. If this host was exposed, replace the CAs: sealmq authority new"},
	{wire.RiskIssuerOnHost, issuerOnNode, "issuer keys",
		"the files of sealmq-web are beside the node's files, so whoever breaks in can sign in as any person",
		"move them to a machine that runs no node. If this host was exposed, end the issuer's access: sealmq block " +
			"issuer/NAME"},
	{wire.RiskAnyProxy, anyProxy, "proxies",
		"the setting proxies of a listener includes every address, so allow-lists and address rules have no effect",
		"list only your load balancers in proxies, and restart the node"},
	{wire.RiskRootKeyBesideData, rootKeyBesideData, rootKeyCheck,
		"the root key, or the host's key that decrypts it without a TPM, is on the same file system as the data",
		"keep the two on different volumes, or change to a key service or a credential with a TPM: " +
			"sealmq key rotate --help"},
	{wire.RiskRunsAsRoot, runsAsRoot, "user", "the node's process has the user ID 0",
		"give the node's files to the user sealmq, and start it with the packaged unit"},
	{wire.RiskUnconfined, unconfined, "sandbox", "the node's process can gain privileges (NoNewPrivs is 0)",
		"start it with the packaged unit, or in a container with allowPrivilegeEscalation: false"},
	{wire.RiskClassicalClients, classicalClients, "key exchange",
		"client.post_quantum is false, so a future quantum computer could read names from recorded traffic",
		"when all clients support ML-KEM, set client.post_quantum = true and restart the node"},
	{wire.RiskNamesInLog, namesInLog, "log", "log.names is true",
		"protect and expire the log like other personal data, or set log.names = false and restart the node"},
	{wire.RiskClientOpen, listenerOpen, "client listener", "client.allow admits every address",
		allowAdvice + "client.allow"},
	{wire.RiskPeerOpen, listenerOpen, "peer listener", "peer.allow admits every address", allowAdvice + "peer.allow"},
	{wire.RiskOperatorOpen, listenerOpen, "operator listener", "operator.allow admits every address",
		allowAdvice + "operator.allow"},
}

// checkSecurity audits the nodes, the keys, the backups and the permissions. Whatever it cannot check is a warning.
func (d *diagnosis) checkSecurity() {
	const again = "run this as an operator while all nodes are up: sealmq doctor --security"
	if s := d.Security; s.Read {
		d.checkGrants(s)
		d.checkAddressRules(s)
		d.checkAccounts(s)
		d.checkJobs(s)
		d.checkSignedNames(s.Names)
		d.findOverlappingOwners(s)
		d.findUnknownNames(s)
	} else if s.Err != nil {
		d.add(securityUnchecked, "permissions", "%s", errorWithoutHint(s.Err)).advise(again)
	} else {
		d.add(securityUnchecked, "permissions", "the cluster was not asked for them").advise(again)
	}
	d.checkSigningKeys(d.Security)
	if d.Status == nil {
		d.add(securityUnchecked, "nodes", "the cluster has not reported its nodes").advise(again)
		return
	}
	for _, n := range d.Status.Nodes {
		if unchecked := append(d.checkNodePosture(n), d.checkDataKeys(n.Node)...); len(unchecked) > 0 {
			f := d.add(securityUnchecked, n.Node, "the node has not reported on its %s", joinList(unchecked))
			f.advise(again + ". The nodes of sealmq dev never check their host")
			if slices.Contains(unchecked, rootKeyCheck) {
				f.Next += ". For a systemd credential, see docs/reference/encryption.md#credentials"
			}
		}
	}
	const verify = "run sealmq backup verify, and enable sealmq-verify.timer"
	switch b := d.Status.Backups; {
	case b == nil:
		d.add(securityUnchecked, "backups", "no node has reported the backup status").advise(again)
	case b.Newest.Time.IsZero(): // That is another finding.
	case b.Verified.Time.IsZero():
		d.add(backupUnverified, "", "no backup has ever been verified").advise(verify)
	case d.Now.Sub(b.Verified.Time) > verifyWithin:
		d.add(backupUnverified, "", "the newest verified backup is from %s", formatTime(b.Verified.Time.UnixMilli())).
			advise(verify)
	}
}

// checkNodePosture adds the risks that a node reports, and returns the names of the checks that it has not made.
func (d *diagnosis) checkNodePosture(n admin.NodeStatus) (unchecked []string) {
	var p wire.Posture
	if n.Info != nil {
		p = n.Info.Posture()
	}
	if p.Checked == 0 {
		return []string{"configuration and host"}
	}
	for _, r := range nodeRisks {
		if p.Checked&r.risk == 0 {
			unchecked = append(unchecked, r.name)
		} else if p.Found&r.risk != 0 {
			d.add(r.kind, n.Node, "%s", r.evidence).advise("%s", r.next)
		}
	}
	if p.BuiltMillis == 0 {
		d.add(notChecked, n.Node, "the age of the node's build is unknown, because it records no commit").
			advise("install a package, or build from a git clone: make build")
	} else if d.Now.Sub(time.UnixMilli(p.BuiltMillis)) > oldAfter {
		d.add(buildOld, n.Node, "its source is from %s, and lacks all later security fixes", formatTime(p.BuiltMillis)).
			advise("upgrade the nodes. To list the known vulnerabilities of a build, run in its source: make vulns")
	}
	return unchecked
}

// checkDataKeys finds old data keys of a node. It returns the name of this check if the node has not reported its keys.
func (d *diagnosis) checkDataKeys(node string) (unchecked []string) {
	i := slices.IndexFunc(d.Keys, func(k admin.NodeKeys) bool { return k.Node == node && k.Err == nil })
	if i < 0 {
		return []string{"data keys"}
	}
	if at := d.Keys[i].Rotated; d.Now.Sub(at) > oldAfter {
		d.add(dataKeysOld, node, "they were created at %s", formatTime(at.UnixMilli())).
			advise("sealmq key rotate %s", node)
	}
	return nil
}

// awaitsService reports whether a service has been added, although the cluster may not have seen its certificate yet.
func (s *Security) awaitsService(name string) bool {
	signsName := func(st *org.Statement) bool { return st.Kind == org.Name && st.Subject == name }
	return !s.Issued[name].IsZero() || s.Names != nil && slices.ContainsFunc(s.Names.Statements, signsName)
}

// checkGrants reports grants that give far-reaching permissions, and grants for names without a known certificate.
func (d *diagnosis) checkGrants(s *Security) {
	everything := func(pattern string) bool { return strings.Trim(pattern, "*>.") == "" }
	harmful := func(action string) bool { return action != "send" && action != "stat" }
	for _, g := range s.Grants {
		evidence := g.Subject + " has " + strings.Join(g.Actions, ",") + " on " + g.Resource
		wide := everything(g.Subject) && g.Resource != wire.OwnName || everything(g.Resource)
		if wide && slices.ContainsFunc(g.Actions, harmful) {
			d.add(grantWide, g.ID.String(), "%s", evidence).
				advise("add grants for the services and mailboxes that need it, then remove this one: sealmq grant rm "+
					"%s", g.ID)
		}
		p := s.Principals.ByName[g.Subject]
		if p != nil && len(p.Certificates) == 0 && !s.awaitsService(g.Subject) {
			d.add(grantUnused, g.ID.String(), "%s, but the cluster knows no certificate of that name", evidence).
				advise("unless the service is new, remove the grant: sealmq grant rm %s", g.ID)
		}
	}
}

// checkAddressRules finds the principals that have a certificate or an account, and no address rule.
func (d *diagnosis) checkAddressRules(s *Security) {
	const named = 5
	isAll := func(p netip.Prefix) bool { return p.Bits() == 0 }
	var free []string
	for name, p := range s.Principals.ByName {
		// The cluster knows the certificate of a person only while that person is connected.
		if len(p.Certificates) > 0 && !strings.HasPrefix(name, "node/") && !strings.HasPrefix(name, "person/") {
			free = append(free, name)
		}
	}
	for _, a := range s.Accounts {
		if !a.Blocked {
			free = append(free, "person/"+a.Name)
		}
	}
	free = slices.DeleteFunc(free, func(name string) bool {
		return slices.ContainsFunc(s.Addresses, func(r admin.AddressRule) bool {
			return r.Covers(name) && !slices.ContainsFunc(r.Ranges, isAll)
		})
	})
	slices.Sort(free)
	if len(free) > 0 {
		d.add(noAddressRule, "", "%d name(s) have no address rule that restricts them, such as %s", len(free),
			joinList(free[:min(len(free), named)])).advise("tie each to its networks: sealmq address add NAME RANGE")
	}
}
