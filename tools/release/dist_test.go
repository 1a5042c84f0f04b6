package main

import (
	"archive/zip"
	"flag"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"testing"
)

var tryDist = flag.Bool("dist", false, "try the packages that make packages has put into dist/")

const forThisMachine = "*_linux_" + runtime.GOARCH

// findBuilt returns the path of the one file in dist/ that matches a pattern.
func findBuilt(t *testing.T, pattern string) string {
	t.Helper()
	if !*tryDist {
		t.Skip("make test-packages runs this test")
	}
	dir, err := filepath.Abs(dist)
	must(t, err)
	found, _ := fs.Glob(os.DirFS(dir), pattern)
	if len(found) != 1 {
		t.Fatalf("dist/ has %q for %s", found, pattern)
	}
	return filepath.Join(dir, found[0])
}

func TestDistChecksumsCoverEveryFile(t *testing.T) {
	shell(t, filepath.Dir(findBuilt(t, sumsFile)), `
		sha256sum --check --strict SHA256SUMS
		for file in sealmq*; do grep -qF "  $file" SHA256SUMS; done`)
}

func TestDistHasTheSite(t *testing.T) {
	archive, err := zip.OpenReader(findBuilt(t, "sealmq-manual_*.zip"))
	must(t, err)
	defer archive.Close()
	for _, pattern := range []string{"index.html", "operating/install.html", "search/search_index.*"} {
		if found, _ := fs.Glob(archive, "sealmq/manual/"+pattern); len(found) == 0 {
			t.Errorf("the site lacks %s", pattern)
		}
	}
}

// The deb is installed, upgraded and purged in a root directory of its own.
func TestDistDeb(t *testing.T) {
	deb := findBuilt(t, forThisMachine+".deb")
	needsRoot(t)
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
		[ "$(ls $timers)" = sealmq-renew.timer ]
		systemctl --root="$PWD" disable sealmq-renew.timer
		here -i "$1"
		[ ! -L $timers/sealmq-renew.timer ]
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
		[ -s etc/sealmq/root.key ]`, deb)
}

// rpm runs scripts only in a root directory that has a whole system. They are those of the deb.
func TestDistRPM(t *testing.T) {
	rpm := findBuilt(t, forThisMachine+".rpm")
	needsRoot(t)
	needs(t, "rpm", "systemctl")
	shell(t, t.TempDir(), `
		rpm --root="$PWD" -i --nodeps --noscripts "$1"
		rpm --root="$PWD" -q --scripts sealmq | grep systemd-sysusers
		usr/bin/sealmq version
		usr/bin/sealmq-web --version
		systemctl --root="$PWD" enable sealmq-verify.timer sealmq-prune.timer sealmq-renew.timer
		systemctl --root="$PWD" enable sealmq`, rpm)
}
