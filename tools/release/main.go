// Command release implements "make packages". It writes archives, deb and rpm packages, wheels, an npm tarball, the
// manual's site, SBOMs and signed checksums into dist/. It runs in its own directory, a separate module that keeps its
// dependencies out of SealMQ.
//
// Builds must be reproducible: the output must not depend on the time, the paths, the user or the host.
package main

import (
	"bytes"
	"cmp"
	"debug/buildinfo"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"log"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"time"
)

const (
	repository = "../.."
	dist       = repository + "/dist"
)

// programs are in every archive and package.
var programs = []string{"sealmq", "sealmq-web"}

func main() {
	log.SetFlags(0)
	key := flag.String("key", "", "SSH key `FILE` that signs the checksums")
	out := flag.String("out", "", "`DIR` to add the files to, instead of replacing dist/")
	python := flag.String("python", "", "the `PROGRAM` of a Python with hatchling; without it, no wheels are built")
	npm := flag.String("npm", "", "the `PROGRAM` npm; without it, no npm tarball is built")
	site := flag.String("site", "", "the `DIR` that make docs has built; without it, the site is not packed")
	flag.Parse()
	r := &release{common: files{}, python: *python, npm: *npm, site: *site}
	if err := r.run(*out, *key, flag.Args()); err != nil {
		log.Fatal("make packages: ", err)
	}
}

// release is what all systems share.
type release struct {
	work    string // a temporary directory
	version string
	date    time.Time // of the commit
	common  files
	python  string // empty if no wheels are built
	npm     string // empty if no npm tarball is built
	site    string // empty if the site is not packed
}

func (r *release) run(out, key string, systems []string) (err error) {
	if len(systems) == 0 {
		return errors.New("specify at least one system, such as SYSTEMS=linux/amd64")
	}
	if _, err := os.Stat(key); key != "" && err != nil {
		return fmt.Errorf("KEY: %w", err)
	}
	if r.work, err = os.MkdirTemp("", "sealmq-release-"); err != nil {
		return err
	}
	defer os.RemoveAll(r.work)
	if err := r.prepare(); err != nil {
		return err
	}
	made := files{}
	for _, system := range systems {
		log.Printf("sealmq %s for %s", r.version, system)
		if err := r.pack(system, made); err != nil {
			return fmt.Errorf("%s: %w", system, err)
		}
	}
	if r.npm == "" {
		log.Print("npm is not installed, so the Node.js client is NOT packed")
	} else if err := r.packNodeClient(made); err != nil {
		return err
	}
	if r.site == "" {
		log.Print("the manual's site is NOT packed; building it needs npm")
	} else if err := r.packSite(made); err != nil {
		return err
	}
	made[sumsFile] = made.sums()
	if out == "" {
		out = dist
		err = os.RemoveAll(dist)
	}
	if err := errors.Join(err, made.write(out, r.date)); err != nil {
		return err
	}
	if key == "" {
		log.Printf("%s is NOT signed; to sign it, run: make packages KEY=FILE", sumsFile)
		return nil
	}
	return sign(key, filepath.Join(out, sumsFile))
}

// output runs a command in a directory, with more variables, and returns its stdout.
func output(dir string, environment []string, line ...string) (string, error) {
	c := exec.Command(line[0], line[1:]...)
	c.Dir, c.Stdin, c.Stderr = dir, os.Stdin, os.Stderr
	c.Env = append(c.Environ(), environment...)
	out, err := c.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w", strings.Join(line, " "), err)
	}
	return string(out), err
}

// build compiles a program for a system, and sets aside what the user has configured for Go.
func (r *release) build(program, goos, arch string) (path string, info *buildinfo.BuildInfo, err error) {
	path = filepath.Join(r.work, program+"-"+goos+"-"+arch)
	if _, err := output(repository, []string{
		"GOOS=" + goos, "GOARCH=" + arch, "CGO_ENABLED=0", "GOAMD64=v1", "GOARM64=v8.0", "GOFLAGS=-mod=readonly",
		"GOEXPERIMENT=", "GOFIPS140=off", "GOWORK=off",
	}, "go", "build", "-trimpath", "-buildvcs=true", "-ldflags=-w", "-o", path, "./cmd/"+program); err != nil {
		return "", nil, err
	}
	info, err = buildinfo.ReadFile(path)
	return path, info, err
}

// prepare finds the version, and collects documents, manual pages and scripts for shells.
func (r *release) prepare() error {
	program, info, err := r.build("sealmq", runtime.GOOS, runtime.GOARCH)
	if err != nil {
		return err
	}
	said, err := output("", nil, program, "version", "--output", "json")
	var own struct{ Version string }
	if err := cmp.Or(err, json.Unmarshal([]byte(said), &own)); err != nil {
		return err
	}
	r.version = strings.TrimPrefix(own.Version, "v")
	for _, s := range info.Settings {
		if s.Key == "vcs.time" {
			r.date, _ = time.Parse(time.RFC3339, s.Value)
		}
	}
	if r.date.IsZero() {
		return errors.New("the version and date come from git: build in a clone of the repository")
	}
	if strings.HasSuffix(r.version, "+dirty") {
		log.Print("the working tree has uncommitted changes, so this build is not reproducible")
	}
	if err := r.common.readDocuments(); err != nil {
		return err
	}
	r.common.stampChart(r.version)
	for _, shell := range []string{"bash", "fish", "zsh"} {
		script, err := output("", nil, program, "completion", shell)
		if err != nil {
			return err
		}
		r.common["completion/"+shell] = []byte(script)
	}
	if _, err := output(r.work, []string{r.epoch()}, program, "man", "man1"); err != nil {
		return err
	}
	pages, _ := fs.Glob(os.DirFS(r.work), "man1/*")
	for _, name := range pages {
		page, err := os.ReadFile(filepath.Join(r.work, name))
		if err != nil {
			return err
		}
		r.common[name+".gz"] = gzipped(page)
	}
	return nil
}

// readDocuments adds the manual and the deployment files. Archives and packages have the latter in docs/deploy, which
// in the repository is a symbolic link to deploy.
func (f files) readDocuments() error {
	names, err := output(repository, nil, "git", "ls-files",
		"docs", "deploy", "LICENSE", "bench/README.md", ":(glob)*.md", ":(exclude)docs/deploy")
	if err != nil {
		return err
	}
	for name := range strings.FieldsSeq(names) {
		content, err := os.ReadFile(filepath.Join(repository, name))
		if err != nil {
			return err
		}
		if strings.HasPrefix(name, "deploy/") {
			name = "docs/" + name
		}
		f[name] = bytes.ReplaceAll(content, []byte("](../../deploy/"), []byte("](../deploy/"))
	}
	return nil
}

const chartFile = "docs/deploy/helm/sealmq/Chart.yaml"

var chartVersions = regexp.MustCompile(`(?m)^(version|appVersion): .*`)

// stampChart gives the chart the version of the build. Flux ignores changed templates under an unchanged version.
func (f files) stampChart(version string) {
	f[chartFile] = chartVersions.ReplaceAll(f[chartFile], []byte("$1: "+version))
}

func (r *release) epoch() string { return "SOURCE_DATE_EPOCH=" + strconv.FormatInt(r.date.Unix(), 10) }

// pack adds all that is released for a system to made.
func (r *release) pack(system string, made files) error {
	goos, arch, ok := strings.Cut(system, "/")
	if !ok {
		return errors.New("must be OS/ARCH, such as linux/amd64")
	}
	all, ending := maps.Clone(r.common), fmt.Sprintf("_%s_%s_%s", r.version, goos, arch)
	name, exe, suffix, archive := "sealmq"+ending, "", ".tar.gz", all.tarGz
	if goos == "windows" {
		exe, suffix, archive = ".exe", ".zip", all.zip
	}
	var builds []*buildinfo.BuildInfo
	for _, program := range programs {
		path, info, err := r.build(program, goos, arch)
		if err != nil {
			return err
		}
		if all[program+exe], err = os.ReadFile(path); err != nil {
			return err
		}
		made[program+ending+".cdx.json"], err = billOfMaterials(info, "v"+r.version, all[program+exe], r.date)
		if err != nil {
			return err
		}
		builds = append(builds, info)
	}
	var err error
	if all["THIRD-PARTY"], err = licenses(builds); err != nil {
		return err
	}
	if r.python != "" && goos != "windows" {
		if err := r.packWheel(system, all, made); err != nil {
			return err
		}
	}
	if made[name+suffix], err = archive(r.date); err != nil || goos != "linux" {
		return err
	}
	return r.packLinux(all, name, arch, made)
}

// packWheel adds the Python package to made, with the program and the licences of an archive.
func (r *release) packWheel(system string, all, made files) error {
	stage := filepath.Join(r.work, "wheel", system)
	if err := (files{"sealmq": all["sealmq"], "THIRD-PARTY": all["THIRD-PARTY"]}).write(stage, r.date); err != nil {
		return err
	}
	environment := []string{
		r.epoch(), "SEALMQ_WHEEL_PLATFORM=" + system, "SEALMQ_WHEEL_PROGRAM=" + filepath.Join(stage, "sealmq"),
		"SEALMQ_WHEEL_LICENSES=" + filepath.Join(stage, "THIRD-PARTY"),
	}
	_, err := output(repository+"/client/python", environment,
		r.python, "-B", "-m", "hatchling", "build", "--target", "wheel", "--directory", stage)
	if err != nil {
		return err
	}
	wheels, _ := fs.Glob(os.DirFS(stage), "*.whl")
	return made.read(stage, wheels...)
}

// packNodeClient adds the npm tarball to made. It packs a copy, because the checkout may hold stale compiled files.
func (r *release) packNodeClient(made files) error {
	const source = repository + "/client/typescript"
	names, err := output(source, nil, "git", "ls-files")
	if err != nil {
		return err
	}
	stage, sources := filepath.Join(r.work, "npm"), files{}
	err = errors.Join(sources.read(source, strings.Fields(names)...), sources.read(repository, "LICENSE"))
	if err != nil {
		return err
	}
	if err := sources.write(stage, r.date); err != nil {
		return err
	}
	if _, err := output(stage, nil, r.npm, "ci", "--include=dev", "--ignore-scripts", "--no-audit"); err != nil {
		return err
	}
	if _, err := output(stage, nil, r.npm, "pack", "--silent", "--ignore-scripts=false"); err != nil {
		return err
	}
	tarballs, _ := fs.Glob(os.DirFS(stage), "*.tgz")
	return made.read(stage, tarballs...)
}

// packSite adds the manual's site to made. It leaves out the sitemap, which has the day of the build.
func (r *release) packSite(made files) error {
	site, built := files{}, os.DirFS(r.site)
	err := fs.WalkDir(built, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || strings.HasPrefix(name, "sitemap.xml") {
			return err
		}
		site["manual/"+name], err = fs.ReadFile(built, name)
		return err
	})
	if err != nil {
		return fmt.Errorf("reading the site in %s: %w", r.site, err)
	}
	if len(site["manual/index.html"]) == 0 {
		return fmt.Errorf("%s has no index.html: run make docs", r.site)
	}
	made["sealmq-manual_"+r.version+".zip"], err = site.zip(r.date)
	return err
}

// packLinux adds a deb and an rpm with the files of an archive to made.
func (r *release) packLinux(all files, name, arch string, made files) error {
	stage, nfpm := filepath.Join(r.work, name), filepath.Join(r.work, "nfpm")
	_, err := output("", nil, "go", "build", "-o", nfpm, "github.com/goreleaser/nfpm/v2/cmd/nfpm")
	err = errors.Join(err, all.read(".", "nfpm.yaml", "postinstall.sh", "preremove.sh"), all.write(stage, r.date))
	if err != nil {
		return err
	}
	environment := []string{r.epoch(), "PACKAGE_ARCH=" + arch, "PACKAGE_VERSION=" + packageVersion(r.version)}
	for _, file := range []string{name + ".deb", name + ".rpm"} {
		if _, err := output(stage, environment, nfpm, "package", "--target", file); err != nil {
			return err
		}
	}
	return made.read(stage, name+".deb", name+".rpm")
}

// packageVersion writes a version so that dpkg and rpm sort what comes before a release before it.
func packageVersion(v string) string {
	return strings.ReplaceAll(strings.Replace(v, "-", "~", 1), "-", ".")
}

// sign writes the signature of a file beside it, in the form that "ssh-keygen -Y verify" checks.
func sign(key, path string) error {
	_, err := output("", nil, "ssh-keygen", "-q", "-Y", "sign", "-n", "sealmq-release", "-f", key, path)
	return err
}
