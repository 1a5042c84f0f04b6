package toolstest

import "strings"

// checkInstalled checks that a host has all that deploy.md gives to the first nodes.
func (s site) checkInstalled(host string) {
	s.Helper()
	s.run(host, "cat /etc/sealmq/config.toml /etc/sealmq/env /etc/systemd/system/sealmq.service.d/*",
		`(?s)root_key = "cred:.*`+host+`:7422.*KEY_ID=nodes.*IPAddressAllow=any.*EnvironmentFile=`)
	s.run(host, "find /etc/sealmq /var/lib/sealmq -ignore_readdir_race ! -user sealmq -o -name root.key", `^$`)
}

// restoreCluster follows disaster-recovery.md. Only the host of n2 is used again.
func (s site) restoreCluster() {
	commands := s.readCommands("disaster-recovery.md")
	s.shell("cd /mnt/lost/mnt/home; cp -p ann.key *.creds /mnt/ca/mnt/home")
	s.run("ca", onCA+"sealmq --context ~/shop.creds send billing.orders 'order 18'; sealmq backup create", "")
	for _, host := range []string{"10.0.0.1", "10.0.0.2", "10.0.0.3"} {
		s.run(host, s.Find(commands, `(?s)(systemctl disable.*?data.old)`), "")
	}
	s.shell(`mv /mnt/ca/mnt/home /mnt/safe; for host in ca 10.0.0.1 10.0.0.3; do new-host $host; done
		cp -rp /mnt/safe/* /mnt/ca/mnt/home`)
	if n := countCommands(s.Find(commands, `(?s)(sealmq backup finish.*?/cluster/context.toml\n)`)); n > 4 {
		s.Errorf("steps 5 to 7 have %d commands", n)
	}
	s.run("ca", "set -x; export $(cat verify.env); CODE=\n"+
		s.Find(commands, `(?s)(sealmq backup restore.*?/cluster/context.toml\n)`)+
		"sealmq --context billing.creds recv billing.orders", `(?sm)^the restore is finished.*^order 18`)
	s.checkInstalled("10.0.0.1")
	s.checkInstalled("10.0.0.2")
}

// killAt is a shell function. It runs a command, and kills it when it prints a line that matches a pattern.
const killAt = `killAt() {
	pattern=$1; shift; rm -f progress; mkfifo progress
	"$@" >/dev/null 2>progress &
	{ grep -E -m 1 "$pattern"; kill -KILL $! || true; wait $! || true; } <progress
}
`

// restoreAgain restores on the same CA machine, and kills "backup finish" in each of its steps.
func (s site) restoreAgain() {
	commands := s.readCommands("disaster-recovery.md")
	s.run("ca", onCA+`sealmq service add later --owns 'later.>' --out ~/later.creds; sealmq backup create
		cp -r /etc/sealmq-verify ~/former-verify; rm ~/prod`, "")
	for _, host := range []string{"10.0.0.1", "10.0.0.2", "10.0.0.3"} {
		s.run(host, "systemctl disable --now sealmq", "")
		s.shell("new-host " + host)
	}
	const session = "export $(cat verify.env) SEALMQ_CONTEXT=~/prod/context.toml\n"
	finish := s.Find(commands, `(sealmq backup finish.*)`)
	s.run("ca", session+s.Find(commands, `(?s)(sealmq backup restore.*?backup open.*?\n)`)+finish+" >plan; cat plan",
		`later +may own`)
	s.run("ca", "grep -o 'mv -T .*' plan | sh -ex", `(?s)/etc/sealmq-verify.old.*/cluster.old`)
	s.run("ca", session+"flock prod/nodes/n1/data/LOCK "+finish, `job renew +waiting .* a node runs from there`)
	finish += " --confirm $(sed -n 's/.*add: --confirm //p' plan) --yes"

	// A busy machine may kill the command late, so each pattern also matches the later lines.
	lines := []string{
		"step: backups", "Deleting is allowed", "step: former", "step: revocations", "step: names",
		"step: certificates", "step: kit", "The old kit is kept", "step: data", "step: job verify", "step: job prune",
		"the job prunes", "step: job renew", "step: doctor",
	}
	for i := range lines {
		s.run("ca", session+killAt+"killAt '"+strings.Join(lines[i:], "|")+"' "+finish+`
			sealmq org adopt; sealmq --context billing.creds mailbox ls
			sealmq doctor`, `0 problem`)
		if lines[i] == "step: certificates" {
			s.run("ca", session+"sealmq renew", `viewer/verify .* blocked`)
		}
	}
	s.run("ca", session+finish, `(?s)job renew +done.*the restore is finished`)
	s.run("ca", session+"sealmq org ls; ls -d prod*; find prod/nodes -name 'data*'",
		`(?s)later.*\nprod\nprod.kit\n(prod.kit.\S+\n)+$`)
	s.run("ca", `systemctl start sealmq-verify; systemctl start sealmq-renew
		! sealmq --context former-verify/context.toml --timeout 2s backup status`, `(?s)is intact.*blocked`)
	s.run("ca", onCA+"sealmq backup finish", `the restore is finished`)
}

// addNode installs a fourth node, whose allowed addresses then follow only a newer bundle.
func (s site) addNode() {
	const install = "ssh root@10.0.0.4 sealmq node install - "
	s.shell("new-host 10.0.0.4; mkdir /mnt/10.0.0.4/var/lib/sealmq/data") // This is like a new disk.
	s.run("ca", onCA+"sealmq node add n4=10.0.0.4:7420 --no-wait; mv cluster/bundles/n4.bundle old\n"+
		install+"<old", "")
	s.checkInstalled("10.0.0.4")
	s.run("ca", onCA+"sealmq node bundle n4 --allow-address 203.0.113.0/24\n"+
		install+"<cluster/bundles/n4.bundle\n"+install+"<old", "")
	s.run("10.0.0.4", "grep -rh IPAddress /etc/systemd/system/sealmq.service.d", `^IPAddressAllow=203.0.113.0/24\n$`)
}
