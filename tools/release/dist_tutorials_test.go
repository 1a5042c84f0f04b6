package main

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"
)

// patience limits each wait for a program, which may have to be compiled first.
const patience = 10 * time.Minute

// newcomer has the programs of the deb, and an empty directory outside the checkout.
type newcomer struct {
	t         *testing.T
	dir       string
	variables []string
}

func welcomeNewcomer(t *testing.T) *newcomer {
	deb, root := findBuilt(t, forThisMachine+".deb"), t.TempDir()
	needs(t, "dpkg-deb")
	shell(t, root, `dpkg-deb --extract "$1" .`, deb)
	return &newcomer{t, t.TempDir(), append(os.Environ(), "PATH="+root+"/usr/bin:"+os.Getenv("PATH"),
		"SEALMQ_CONTEXT=cluster/context.toml", "PYTHONUNBUFFERED=1", "REPOSITORY="+findRepository(t))}
}

// prepareCommand returns a shell, which has the virtual environment of Python once there is one.
func (n *newcomer) prepareCommand(ctx context.Context, script string) *exec.Cmd {
	c := exec.CommandContext(ctx, "sh", "-ec", "[ ! -e .venv ] || . .venv/bin/activate\n"+script)
	c.Dir, c.Env, c.SysProcAttr = n.dir, n.variables, &syscall.SysProcAttr{Setpgid: true}
	c.Cancel = func() error { return syscall.Kill(-c.Process.Pid, syscall.SIGKILL) }
	return c
}

// run returns the standard output of a script, which must succeed.
func (n *newcomer) run(script string) string {
	n.t.Helper()
	ctx, cancel := context.WithTimeout(n.t.Context(), patience)
	defer cancel()
	var problems bytes.Buffer
	c := n.prepareCommand(ctx, script)
	c.Stderr = &problems
	out, err := c.Output()
	if err != nil {
		n.t.Fatalf("%s: %v\n%s%s", script, err, out, &problems)
	}
	return string(out)
}

// start runs a script until the test ends, and returns a function that waits for a text in its output.
func (n *newcomer) start(script string) (await func(text string)) {
	log, err := os.Create(filepath.Join(n.t.TempDir(), "log"))
	must(n.t, err)
	defer log.Close()
	c := n.prepareCommand(n.t.Context(), script)
	c.Stdout, c.Stderr = log, log
	must(n.t, c.Start())
	running, end := context.WithTimeout(context.Background(), patience)
	ended := make(chan error, 1)
	go func() {
		ended <- c.Wait()
		end()
	}()
	n.t.Cleanup(func() { <-ended })
	return func(text string) {
		n.t.Helper()
		for ; ; time.Sleep(50 * time.Millisecond) {
			out, err := os.ReadFile(log.Name())
			must(n.t, err)
			if bytes.Contains(out, []byte(text)) {
				return
			}
			if running.Err() != nil {
				n.t.Fatalf("%s has not printed %q:\n%s", script, text, out)
			}
		}
	}
}

// startCluster runs three nodes with the settings of production.
func (n *newcomer) startCluster() {
	n.run(fmt.Sprint("sealmq init --out cluster --nodes 3 --port ", findFreePorts(n.t, 30)))
	for _, node := range []string{"n1", "n2", "n3"} {
		n.start("sealmq server --config cluster/nodes/" + node + "/config.toml")
	}
	n.run(`until sealmq status | head -n 1 | grep -qw OK; do sleep 0.2; done`)
}

// findFreePorts returns the first of some free ports, which are below those that the system hands out.
func findFreePorts(t *testing.T, count int) int {
	free := 0
	for port := 30000; port < 31000; port++ {
		listener, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", port))
		if err != nil {
			free = 0
			continue
		}
		must(t, listener.Close())
		if free++; free == count {
			return port - count + 1
		}
	}
	t.Fatal("there are no free ports")
	return 0
}

var (
	tutorialServices = regexp.MustCompile(`(?m)^sealmq service add .*`)
	tutorialPrograms = regexp.MustCompile("(?s)`((?:worker|producer)[^`]*)`:\n\n```\\w+\n(.*?)```")
	tutorialSteps    = regexp.MustCompile("(?m)^\\$ (.*(?:worker|producer).*)\n((?:[^$`].*\n)+)")
)

// followTutorial adds the services of a page, and passes messages from its producer to its worker.
func (n *newcomer) followTutorial(page string) {
	text := documentReader(n.t)(page)
	n.run(strings.Join(tutorialServices.FindAllString(text, -1), "\n"))
	for _, program := range tutorialPrograms.FindAllStringSubmatch(text, -1) {
		must(n.t, files{program[1]: []byte(program[2])}.write(n.dir, time.Now()))
	}
	steps := tutorialSteps.FindAllStringSubmatch(text, -1)
	if len(steps) < 2 {
		n.t.Fatalf("%s does not run a worker and a producer", page)
	}
	awaitWorker := n.start(steps[0][1])
	awaitWorker(steps[0][2])
	for _, step := range steps[1:] {
		if out := n.run(step[1]); out != step[2] {
			n.t.Errorf("%s prints:\n%sinstead of:\n%s", step[1], out, step[2])
		}
	}
	n.run(`sealmq --context shop.creds send billing.orders order-of-the-command`)
	for _, order := range []string{"order-1", "order-2", "order-of-the-command"} {
		awaitWorker("handling " + order + " from shop\n")
	}
}

func TestDistProgramIsOfThisCommitAndSurvivesAFailover(t *testing.T) {
	n := welcomeNewcomer(t)
	n.run(`go version -m "$(command -v sealmq)" | grep "vcs.revision=$(git -C "$REPOSITORY" rev-parse HEAD)"`)
	n.run(`cp -R "$(dirname "$(command -v sealmq)")/../share/doc/sealmq" manual; sealmq demo manual`)
}

// installGoClient lets Git fetch the module from the checkout, into an empty module cache. It then checks what an
// application has had to download.
const installGoClient = `
	export GOPRIVATE=github.com/sealmq GIT_ALLOW_PROTOCOL=file GIT_CONFIG_COUNT=1
	export GIT_CONFIG_KEY_0="url.file://$REPOSITORY.insteadOf" GIT_CONFIG_VALUE_0=https://github.com/sealmq/sealmq
	go mod init example.com/orders
	printf 'package orders\n\nimport (\n' >imports.go
	for package in client client/admin client/otelsealmq envelope wire; do
		echo "_ \"github.com/sealmq/sealmq/$package\"" >>imports.go
	done
	echo ')' >>imports.go
	go get "github.com/sealmq/sealmq/client@$(git -C "$REPOSITORY" rev-parse HEAD)"
	go mod tidy
	if grep -e pebble -e hashicorp/raft go.sum; then exit 1; fi
	if find "$GOMODCACHE/github.com/sealmq" -path '*/testdata/released/*' | grep .; then exit 1; fi`

func TestDistTutorials(t *testing.T) {
	const venv = "python3 -m venv .venv; . .venv/bin/activate\n"
	machine := map[string]string{"amd64": "x86_64", "arm64": "aarch64"}[runtime.GOARCH]
	wheel, tarball := findBuilt(t, "sealmq-*linux*"+machine+".whl"), findBuilt(t, "sealmq-*.tgz")
	needs(t, "git", "npm", "python3")
	for _, way := range []struct{ name, page, install string }{
		{"wheel", "python.md", venv + `pip install "$WHEEL"`},
		{"pip from git", "python.md", venv + `pip install "git+file://$REPOSITORY"`},
		{"npm tarball", "nodejs.md", `npm install --no-audit --prefix . "$TARBALL"`},
		{"npm from git", "nodejs.md", `npm install --no-audit --prefix . "git+file://$REPOSITORY"`},
		{"Go from git", "go.md", installGoClient},
	} {
		t.Run(way.name, func(t *testing.T) {
			n := welcomeNewcomer(t)
			n.variables = append(n.variables, "WHEEL="+wheel, "TARBALL="+tarball)
			if way.install == installGoClient {
				n.variables = append(n.variables,
					"GOMODCACHE="+t.TempDir(), "GOFLAGS=-modcacherw "+os.Getenv("GOFLAGS"))
			}
			n.startCluster()
			n.run(way.install)
			n.followTutorial("start/" + way.page)
		})
	}
}
