package main

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// readInstallBlock returns the first shell block after a heading of the installation page.
func readInstallBlock(t *testing.T, heading string) string {
	t.Helper()
	_, section, _ := strings.Cut(documentReader(t)("operating/install.md"), "# "+heading+"\n")
	_, rest, _ := strings.Cut(section, "```sh\n")
	block, _, found := strings.Cut(rest, "```")
	if !found {
		t.Fatalf("install.md has no commands under %q", heading)
	}
	return block
}

// The block clones this repository instead of the public one.
func TestInstallBeginsWithTheLatestRelease(t *testing.T) {
	needs(t, "git")
	page := documentReader(t)("reference/compatibility.md")
	rows := regexp.MustCompile("(?m)^[|] [0-9.]+ [|] `([0-9a-f]+)` [|]").FindAllStringSubmatch(page, -1)
	if len(rows) == 0 {
		t.Fatal("compatibility.md lists no release")
	}
	latest := rows[len(rows)-1][1]
	if _, err := output(repository, nil, "git", "cat-file", "-e", latest); err != nil {
		cannotRun(t, "this test needs the history back to "+latest)
	}
	block := readInstallBlock(t, "Install")
	local := strings.Replace(block, "https://github.com/sealmq/sealmq.git", `"$1" sealmq`, 1)
	if local == block {
		t.Fatalf("install.md does not begin with a clone:\n%s", block)
	}
	shell(t, t.TempDir(), local+`
		[ "$(git rev-parse HEAD)" = "$(git rev-parse "$2")" ]`, findRepository(t), latest)
}

// The block runs without sh -e, as it does when it is pasted into a terminal.
func TestSignedChecksums(t *testing.T) {
	needs(t, "ssh-keygen", "sha256sum")
	archive, err := sample.tarGz(date)
	must(t, err)
	dir, made := t.TempDir(), files{"a.tar.gz": archive}
	made[sumsFile] = made.sums()
	must(t, made.write(dir, date))
	shell(t, dir, `ssh-keygen -q -t ed25519 -N "" -f release`)
	must(t, sign(filepath.Join(dir, "release"), filepath.Join(dir, sumsFile)))
	shell(t, dir, `
		sh -c "$1"
		tar xf a.tar.gz
		sealmq/sealmq
		echo >>a.tar.gz
		if sh -c "$1"; then exit 1; fi
		sha256sum a.tar.gz >SHA256SUMS
		! sh -c "$1"`, readInstallBlock(t, "Verify the signature"))
}

// The block installs into a root directory of its own.
func TestInstallFromAnArchive(t *testing.T) {
	needs(t, "git", "systemctl", "systemd-sysusers", "systemd-tmpfiles")
	needsRoot(t)
	dir, unpacked := t.TempDir(), files{"sealmq": sample["sealmq"], "sealmq-web": sample["sealmq"]}
	must(t, unpacked.readDocuments())
	must(t, unpacked.write(dir, date))
	block := strings.NewReplacer(" /", ` "$1"/`, "systemd-sysusers", `systemd-sysusers --root="$1"`,
		"systemd-tmpfiles", `systemd-tmpfiles --root="$1"`,
		"systemctl enable --now", `systemctl --root="$1" enable`,
	).Replace(readInstallBlock(t, "Install from an archive"))
	shell(t, dir, `mkdir -p "$1/usr/bin" "$1/etc/systemd/system"
		`+block+`
		cd "$1"
		usr/bin/sealmq
		usr/bin/sealmq-web
		user=$(grep ^sealmq: etc/passwd | cut -d: -f3)
		for dir in etc/sealmq var/lib/sealmq; do [ "$(stat -c %u:%a $dir)" = "$user:700" ]; done
		[ -L etc/systemd/system/timers.target.wants/sealmq-renew.timer ]
		systemctl --root="$1" enable sealmq sealmq-web`, t.TempDir())
}
