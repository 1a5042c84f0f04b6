package toolstest

import (
	"os"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/test/testkit"
)

// TestRenewJobUsesTheSigningProgram installs the job of docs/operating/hsm.md, which runs as a user of its own.
func TestRenewJobUsesTheSigningProgram(t *testing.T) {
	testkit.NeedRoot(t)
	testkit.NeedPrograms(t, "ip", "unshare", "setpriv", "flock", "openssl", "systemctl", "systemd-sysusers",
		"systemd-tmpfiles", "softhsm2-util", "pkcs11-tool")
	if os.Getenv(inNamespace) == "" || os.Getpid() != 1 {
		runIsolated(t)
		return
	}
	s := newSite(t)
	// A host has its own /etc, without the link that leads to awk.
	s.shell(`cp "$REPOSITORY/docs/pkcs11-sign.sh" /mnt; ln -s "$(readlink -f /usr/bin/awk)" /mnt/bin/awk`)
	commands := strings.ReplaceAll(s.readCommands("hsm.md"), "/usr/share/doc/sealmq", "/mnt")
	s.run("ca", "echo 271828 >~/hsm.pin\n"+s.Find(commands, `(?s)^(.*?softhsm2-util.*?\n)`)+
		s.Find(commands, `(?s)(for ca in .*?prod-1-org ed25519\n)`)+onCA+`
		sealmq init --out cluster --nodes 1 --external-keys prod-1
		sealmq server --config cluster/nodes/n1/config.toml >/var/lib/node.log 2>&1 &
		sealmq --timeout 5m grant ls`, "")

	s.run("ca", onCA+"! sealmq job install renew", `the job has no SEALMQ_SIGNER`)
	s.run("ca", onCA+s.Find(commands, `(sealmq job install renew.*)`), `installed sealmq-renew.timer`)
	s.run("ca", onCA+"sealmq job install renew", `installed sealmq-renew.timer`)

	// The job can also use the keys that root creates later.
	s.run("ca", onCA+"export $(cat ~/signer.env)\n"+s.Find(commands, `(for ca in .*prod-2.*\n.*\n.*\n)`)+
		"systemctl start sealmq-renew; sealmq authority ls", `prod-2-operator`)
	s.run("ca", "echo 314159 >/etc/sealmq-renew/pin; ! systemctl start sealmq-renew", `CKR_PIN_INCORRECT`)

	// An installation that cannot sign leaves nothing that keeps it from being repeated.
	s.run("ca", onCA+`export $(cat ~/signer.env)
		sealmq job install report || test ! -e cluster/id/report
		cp ~/hsm.pin /etc/sealmq-renew/pin
		sealmq job install report`, `(?s)CKR_PIN_INCORRECT.*installed sealmq-report.timer`)
}
