package main

import (
	"bytes"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"
	"time"
)

var tryDist = flag.Bool("dist", false, "try the packages that make packages has put into dist/")

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func needs(t *testing.T, programs ...string) {
	for _, p := range programs {
		if _, err := exec.LookPath(p); err != nil && os.Getenv("CI") != "" {
			t.Fatal(err)
		} else if err != nil {
			t.Skip(err)
		}
	}
}

func shell(t *testing.T, dir, script string, args ...string) {
	t.Helper()
	c := exec.Command("sh", append([]string{"-exc", script, "sh"}, args...)...)
	c.Dir = dir
	if out, err := c.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}

var (
	sample = files{"sealmq": []byte("#!/bin/sh\n"), "docs/a": nil, "docs/b": nil, "LICENSE": nil, "man1/c": nil}
	date   = time.Unix(1_800_000_000, 0)
)

func TestArchivesRepeat(t *testing.T) {
	for _, archive := range []func(time.Time) ([]byte, error){sample.tarGz, sample.zip} {
		first, err := archive(date)
		must(t, err)
		for hours := range 10 {
			if again, _ := archive(date.In(time.FixedZone("", 3600*hours))); !bytes.Equal(first, again) {
				t.Fatal("the same files give another archive")
			}
		}
	}
}

func TestPackageVersionsSort(t *testing.T) {
	needs(t, "dpkg")
	rising := []string{
		"0.0.0-20261226025747-994fcfddd8cc", "0.2.0", "0.3.0-dev.20270101000000-fed", "0.3.0-dev.20270102000000-abc",
		"0.3.0-rc.1", "0.3.0", "0.4.0-dev.20270301000000-abc",
	}
	for i, v := range rising[1:] {
		shell(t, "", `dpkg --compare-versions "$1" lt "$2"`, packageVersion(rising[i]), packageVersion(v))
	}
}

func TestPackagesHaveEveryUnit(t *testing.T) {
	shell(t, "", `
		for path in "$1"/deploy/*.service "$1"/deploy/*.timer; do
			unit=${path##*/}
			grep -F "{src: docs/deploy/$unit, dst: /usr/lib/systemd/system/$unit}" nfpm.yaml
			case $unit in *.timer) grep -F "$unit" preremove.sh ;; esac
		done`, repository)
}

func TestArchivesHaveTheDeploymentFilesInDocs(t *testing.T) {
	needs(t, "git")
	all := files{}
	must(t, all.readDocuments())
	for _, name := range []string{"docs/deploy/sealmq.service", "docs/deploy/monitoring/alerts.yml", "README.md"} {
		if len(all[name]) == 0 {
			t.Errorf("%s is missing", name)
		}
	}
	if !bytes.Contains(all["docs/operating/deploy.md"], []byte("](../deploy/sealmq.service)")) {
		t.Error("the manual does not lead to the unit")
	}
}

// built returns the package for this machine.
func built(t *testing.T, suffix string) string {
	if !*tryDist || os.Geteuid() != 0 {
		t.Skip("needs -dist, and root")
	}
	dir, err := filepath.Abs(dist)
	must(t, err)
	found, _ := filepath.Glob(filepath.Join(dir, "*_linux_"+runtime.GOARCH+suffix))
	if len(found) != 1 {
		t.Fatalf("dist/ has %q", found)
	}
	return found[0]
}

// The deb is installed, upgraded and purged in a root directory of its own.
func TestDeb(t *testing.T) {
	needs(t, "dpkg", "systemctl")
	shell(t, t.TempDir(), `
		mkdir -p etc var/lib/dpkg
		here() { dpkg --root="$PWD" --log="$PWD/log" --force-script-chrootless --force-depends "$@"; }
		here --path-include='*' -i "$1"
		user=$(grep ^sealmq: etc/passwd | cut -d: -f3)
		for dir in etc/sealmq var/lib/sealmq; do [ "$(stat -c %u:%a $dir)" = "$user:700" ]; done
		usr/bin/sealmq key new etc/sealmq/root.key
		usr/bin/sealmq-web --version
		grep -q corazawaf/coraza-coreruleset usr/share/doc/sealmq/THIRD-PARTY
		[ "$(stat -c %g:%a etc/sealmq-web)" = "$(grep ^sealmq-web: etc/group | cut -d: -f3):751" ]
		systemctl --root="$PWD" enable sealmq-web
		gzip -t usr/share/man/man1/sealmq-server.1.gz
		[ -s usr/share/doc/sealmq/deploy/kubernetes.yaml ]
		enabled=etc/systemd/system/multi-user.target.wants/sealmq.service
		[ ! -L $enabled ]
		[ "$(stat -c %g:%a etc/sealmq-verify)" = "$(grep ^sealmq-verify: etc/group | cut -d: -f3):750" ]
		timers=etc/systemd/system/timers.target.wants
		[ ! -e $timers ]
		for job in verify prune renew report; do
			[ -s usr/lib/systemd/system/sealmq-$job.service ]
			systemctl --root="$PWD" enable sealmq-$job.timer
		done
		systemctl --root="$PWD" enable sealmq
		here -i "$1"
		[ -L $enabled ]
		here --purge sealmq
		[ -z "$(ls $timers)" ]
		[ ! -L $enabled ]
		[ ! -L "${enabled%/*}/sealmq-web.service" ]
		[ ! -e usr/bin/sealmq ]
		[ -s etc/sealmq/root.key ]`, built(t, ".deb"))
}

// rpm runs scripts only in a root directory that has a whole system. They are those of the deb.
func TestRPM(t *testing.T) {
	needs(t, "rpm", "systemctl")
	shell(t, t.TempDir(), `
		rpm --root="$PWD" -i --nodeps --noscripts "$1"
		rpm --root="$PWD" -q --scripts sealmq | grep systemd-sysusers
		usr/bin/sealmq version
		usr/bin/sealmq-web --version
		systemctl --root="$PWD" enable sealmq-verify.timer sealmq-prune.timer sealmq-renew.timer
		systemctl --root="$PWD" enable sealmq`, built(t, ".rpm"))
}
