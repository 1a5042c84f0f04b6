package main

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// cannotRun skips the test, or fails it if the environment variable CI is set.
func cannotRun(t *testing.T, why any) {
	t.Helper()
	if os.Getenv("CI") != "" {
		t.Fatal(why)
	}
	t.Skip(why)
}

func needs(t *testing.T, programs ...string) {
	t.Helper()
	for _, p := range programs {
		if _, err := exec.LookPath(p); err != nil {
			cannotRun(t, err)
		}
	}
}

func needsRoot(t *testing.T) {
	t.Helper()
	if os.Geteuid() != 0 {
		cannotRun(t, "this test needs root")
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

func TestSiteIsPackedWithoutTheDayOfItsBuild(t *testing.T) {
	r, made := &release{site: t.TempDir(), version: "1.0.0", date: date}, files{}
	if r.packSite(made) == nil {
		t.Error("an empty site is packed")
	}
	page := []byte("page")
	must(t, files{"index.html": page, "a/b.html": page, "sitemap.xml.gz": page}.write(r.site, time.Now()))
	must(t, r.packSite(made))
	want, err := files{"manual/index.html": page, "manual/a/b.html": page}.zip(date)
	must(t, err)
	if !bytes.Equal(made["sealmq-manual_1.0.0.zip"], want) {
		t.Errorf("%q does not have exactly the pages", made.names())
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
	if !bytes.Contains(all["docs/reference/cluster.md"], []byte("](../deploy/sealmq.service)")) {
		t.Error("the manual does not lead to the unit")
	}
}

func findRepository(t *testing.T) string {
	t.Helper()
	path, err := filepath.Abs(repository)
	must(t, err)
	return path
}
