package toolstest

import (
	"encoding/pem"
	"net"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/sealmq/sealmq/cmd/internal/clitest"
	"github.com/sealmq/sealmq/internal/backup/destination/s3test"
	"github.com/sealmq/sealmq/test/testkit"
)

// site is a CA machine, three hosts and an object store, in a network and a file tree of their own.
type site struct{ *clitest.Host }

// onCA is the beginning of a later session on the CA machine.
const onCA = "cd /var/lib/sealmq-renew; export SEALMQ_CONTEXT=$PWD/cluster/context.toml\n"

// TestProductionPage runs docs/operating/deploy.md as it is printed. The scripts in testdata/hosts stand in for ssh and
// systemd.
func TestProductionPage(t *testing.T) {
	testkit.NeedRoot(t)
	testkit.NeedPrograms(t, "ip", "unshare", "setpriv", "flock", "openssl", "systemctl", "systemd-creds",
		"systemd-sysusers", "systemd-tmpfiles")
	if os.Getenv(inNamespace) == "" || os.Getpid() != 1 {
		runIsolated(t)
		return
	}
	s := newSite(t)
	commands := s.readCommands("deploy.md")
	if n := countCommands(commands); n > 21 { // One of the 20 has a command substitution.
		t.Errorf("the page has %d commands", n)
	}
	s.run("ca", "set -x\n"+commands, `(?sm)^sealmq-renew.timer renews.*^order 17`)
	s.run("ca", "systemctl start sealmq-renew", `node/n3 .* kept`)

	s.run("ca", onCA+"sealmq backup status", `newest verified +\d,`)
	s.run("ca", "echo /etc/systemd/system/timers.target.wants/*", `prune.timer .*renew.timer .*verify.timer`)
	s.run("ca", onCA+"sealmq org status", `2 of 2 services are signed`)
	s.run("10.0.0.1", `find /etc/sealmq /var/lib/sealmq -maxdepth 2 ! -user sealmq -o -name root.key
		find /etc/sealmq /etc/credstore.encrypted -perm /077`, `^$`)

	// The jobs can be installed again, and root's commands do not lock the renewals out of their directory.
	s.run("ca", onCA+`for job in verify prune report; do sealmq job install $job; done
		echo 'OPTIONS="billing viewer/verify --lifetime 400d"' >~/renew.env
		sealmq job install renew --env ~/renew.env
		systemctl start sealmq-verify; cat /etc/sealmq-prune/env`, `(?s)is intact.*SIGNER=\w+\nAWS_ACCESS_KEY_ID=prune`)
	s.run("ca", onCA+"mv cluster/id/verify ~; ! sealmq job install verify", `is not the key in`)
	s.run("ca", onCA+"cp -r /etc/sealmq-verify cluster/id/verify; sealmq job install verify; sealmq renew",
		`viewer/report`)

	// A verify job of an earlier version keeps its identity until it is replaced as the warning says.
	const deleteKeys = "rm -r cluster/id/verify /etc/sealmq-verify/*.key\n"
	s.run("ca", onCA+deleteKeys+`sealmq renew --retire viewer/verify
		sealmq id new verify --operator --unattended; sealmq job install verify`, `sealmq block operator/verify`)
	s.run("ca", onCA+"sealmq block operator/verify; sealmq renew --retire operator/verify\n"+deleteKeys+
		"sealmq job install verify; sealmq renew; sealmq audit ls --act backup_verify | tail -1", `viewer/verify.*\s*$`)

	// The CA machine is lost. The rest of the test uses the bundles of its successor.
	s.shell("mv /mnt/ca /mnt/lost; new-host ca; cd /mnt/lost/mnt/home; cp -p *.env *kit* /mnt/ca/mnt/home")
	withoutHSM := s.Find(s.readCommands("ca-machine.md"), `(?s)^(.*?sealmq backup kit.*?\n)`)
	s.run("ca", "set -x\n"+withoutHSM, `node/n3 .* kept`)

	// A lost host gets the very same commands, and joins as a new replica.
	s.run("10.0.0.3", "systemctl stop sealmq; sealmq config check /etc/sealmq/config.toml", `(?s)user sealmq.*: ok`)
	s.shell("new-host 10.0.0.3")
	s.run("ca", onCA+"! ssh root@10.0.0.3 sealmq node install - <cluster/bundles/n2.bundle", `n2 is already running`)
	s.run("ca", onCA+s.Find(commands, `(?s)(ssh .*cluster start.*?)\n`), `already started`)
	s.run("10.0.0.3", `timeout 300 sh -c 'until grep "now a voter" /var/lib/node.log; do sleep 0.2; done'`, `n3#\d+`)

	s.checkInstalled("10.0.0.3")

	s.rotateRootKey()
	s.restoreCluster()
	s.restoreAgain()
	s.addNode()
}

// rotateRootKey follows keys.md on n1, and restarts the node without its old key.
func (s site) rotateRootKey() {
	const awaitNode = "timeout 300 sh -c 'until sealmq key status n1; do sleep 0.2; done'\n"
	commands := s.readCommands("keys.md")
	s.run("10.0.0.1", s.Find(commands, `(sealmq key new --credential.*)`)+`
		sed -i 's/^root_key = .*/root_key = "cred:sealmq-root-2"\nold_&/' /etc/sealmq/config.toml
		systemctl restart sealmq`, "")
	s.run("10.0.0.1", "sealmq key new --credential sealmq-root || echo $?", `(?m)^6$`)
	s.run("10.0.0.1", "sealmq key new --credential ../key || echo $?", `(?m)^2$`)
	s.run("ca", onCA+awaitNode+"sealmq key rotate --root n1", "")

	// The node starts whether or not the drop-in of the old key is left.
	s.run("10.0.0.1", `sed -i /^old_root_key/d /etc/sealmq/config.toml
		rm /etc/credstore.encrypted/sealmq-root; systemctl restart sealmq`, "")
	s.run("ca", onCA+awaitNode, "")
	s.run("10.0.0.1", s.Find(commands, `(rm .*credstore.*)`)+"; systemctl restart sealmq", "")
	s.run("ca", onCA+awaitNode, "")
	if exec.Command("systemd-creds", "has-tpm2").Run() != nil {
		s.run("ca", onCA+"sealmq doctor --security || true", `n1.* \[root_key_beside_data\]`)
	}
}

// runIsolated runs the test again as the first process of new namespaces, so that nothing outlives it.
func runIsolated(t *testing.T) {
	t.Parallel()
	c := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.timeout=10m")
	c.Env = append(os.Environ(), inNamespace+"="+t.TempDir())
	c.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: syscall.CLONE_NEWPID | syscall.CLONE_NEWNET, Unshareflags: syscall.CLONE_NEWNS,
	}
	if out, err := c.CombinedOutput(); c.ProcessState == nil {
		testkit.CannotRun(t, "this test needs namespaces: "+err.Error())
	} else if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}

// newSite creates what the page takes as given.
func newSite(t *testing.T) site {
	s := site{&clitest.Host{T: t, Dir: os.Getenv(inNamespace)}}
	syscall.Umask(0o022)
	t.Setenv("SITE", s.Dir)
	t.Setenv("REPOSITORY", clitest.Path("."))
	s.shell(`cd "$SITE"; mkdir bin home credentials; chmod 755 .
		install "$(command -v sealmq)" "$REPOSITORY"/cmd/sealmq/toolstest/testdata/hosts/* bin
		cp -r "$REPOSITORY/deploy" "$REPOSITORY"/docs/operating/*.md .
		mount -n --bind . /mnt
		ip link set lo up; for n in 1 2 3 4; do ip address add 10.0.0.$n/32 dev lo; done`)
	t.Setenv("PATH", "/mnt/bin:/usr/sbin:/usr/bin:/sbin:/bin")

	store := httptest.NewUnstartedServer(s3test.NewForChildren(t)) // Its certificate is for *.example.com.
	listener, err := net.Listen("tcp", "127.0.0.1:443")
	s.OK(err)
	store.Listener = listener
	store.StartTLS()
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: store.Certificate().Raw})
	s.OK(os.WriteFile("/mnt/store.crt", certificate, 0o644))

	s.shell("for host in ca 10.0.0.1 10.0.0.2 10.0.0.3; do new-host $host; done")
	s.run("ca", `sealmq backup key new ann.key; sealmq backup key new bob.key
		for who in nodes verify prune; do
			printf 'AWS_ACCESS_KEY_ID=%s\nAWS_SECRET_ACCESS_KEY=secret\n' $who >$who.env
		done`, "")
	t.Cleanup(func() {
		logs, _ := filepath.Glob("/mnt/*/var/lib/node.log")
		for _, log := range logs {
			t.Logf("%s:\n%s", log, s.Read(log))
		}
	})
	return s
}

// readCommands returns the sh blocks of a page.
func (s site) readCommands(page string) (commands string) {
	for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(s.Read("/mnt/"+page), -1) {
		commands += strings.ReplaceAll(block[1], "\\\n", "")
	}
	return commands
}

// countCommands returns the number of commands in the result of readCommands.
func countCommands(script string) int {
	return len(regexp.MustCompile(`\n|;|&&|\||\$\(`).FindAllString(script, -1))
}

func (s site) shell(script string) {
	s.Helper()
	if out, err := exec.Command("sh", "-euc", script).CombinedOutput(); err != nil {
		s.Fatalf("%s: %v\n%s", script, err, out)
	}
}

// run runs a script as root on a host, and checks that it succeeds and that its output matches a pattern.
func (s site) run(host, script, pattern string) {
	s.Helper()
	out, err := exec.Command("/mnt/bin/ssh", "root@"+host, script).CombinedOutput()
	if s.Logf("%s:\n%s", host, out); err != nil || !regexp.MustCompile(pattern).Match(out) {
		s.Fatalf("%s: %v, and the output should match %s", script, err, pattern)
	}
}
