package clitest

import (
	"bufio"
	"bytes"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

// UnitFile returns the path of the systemd unit of a node.
func UnitFile() string { return Path("deploy/sealmq.service") }

// Host is a host with the files of a cluster, on which a test plays systemd for the node n1.
type Host struct {
	*testing.T
	Dir    string // the cluster's files
	Config string // the configuration file of n1

	// The process that was started last, and its stdout and stderr.
	Server *exec.Cmd
	Stdin  io.WriteCloser
	Lines  *bufio.Scanner
}

// OK ends the test if err is not nil.
func (h *Host) OK(err error) {
	h.Helper()
	if err != nil {
		h.Fatal(err)
	}
}

// NewHost marks the test as parallel, and creates the files of a cluster of up to three nodes.
func NewHost(t *testing.T, nodes string) *Host {
	t.Parallel()
	h := &Host{T: t, Dir: filepath.Join(t.TempDir(), "c")}
	h.Config = h.File("config.toml")
	port, _ := reservePorts(t)
	h.Exits(0, "", "init", "--out", h.Dir, "--nodes", nodes, "--port", port)
	return h
}

// File returns the path of a file of n1.
func (h *Host) File(name string) string { return filepath.Join(h.Dir, "nodes", "n1", name) }

// Read returns the content of a file.
func (h *Host) Read(path string) string {
	h.Helper()
	b, err := os.ReadFile(path)
	h.OK(err)
	return string(b)
}

// Find returns what the first group of a pattern matches.
func (h *Host) Find(text, pattern string) string {
	h.Helper()
	m := regexp.MustCompile(pattern).FindStringSubmatch(text)
	if m == nil {
		h.Fatalf("nothing matches %s", pattern)
	}
	return m[1]
}

// Edit replaces the first occurrence of a text in the configuration.
func (h *Host) Edit(old, new string) {
	b, err := os.ReadFile(h.Config)
	h.OK(err)
	if !bytes.Contains(b, []byte(old)) {
		h.Fatalf("the configuration has no %q", old)
	}
	h.OK(os.WriteFile(h.Config, bytes.Replace(b, []byte(old), []byte(new), 1), 0o600))
}

// Exits runs sealmq, and checks its exit code and that its output contains a text.
func (h *Host) Exits(code int, says string, args ...string) {
	h.Helper()
	c := exec.Command("sealmq", args...)
	if out, _ := c.CombinedOutput(); c.ProcessState.ExitCode() != code || !bytes.Contains(out, []byte(says)) {
		h.Fatalf("%v: %v, not %d with %q:\n%s", args, c.ProcessState, code, says, out)
	}
}

// Start starts the server with additional environment variables, and does not wait for it.
func (h *Host) Start(environment ...string) {
	c := exec.CommandContext(h.Context(), "sealmq", "server", "--config", h.Config)
	c.Env = append(append(os.Environ(), "GOTRACEBACK="), environment...)
	out, err := c.StdoutPipe()
	h.OK(err)
	h.Stdin, err = c.StdinPipe()
	h.OK(err)
	c.Stderr, c.Dir = c.Stdout, h.Dir
	h.OK(c.Start())
	h.Server, h.Lines = c, bufio.NewScanner(out)
	h.Cleanup(func() { c.Wait() })
}

// Says waits for a line of the server.
func (h *Host) Says(text string) {
	h.Helper()
	for h.Lines.Scan() {
		if h.Log(h.Lines.Text()); strings.Contains(h.Lines.Text(), text) {
			return
		}
	}
	h.Fatalf("the server has ended without saying %q", text)
}

// Ends waits for the end of the server, whose code is -1 after a signal, and checks what the unit makes of it.
func (h *Host) Ends(code int, restarted bool) {
	h.Helper()
	for h.Lines.Scan() {
		h.Log(h.Lines.Text())
	}
	h.Server.Wait()
	unit, err := os.ReadFile(UnitFile())
	h.OK(err)
	final := strings.Fields(string(regexp.MustCompile(`\nRestartPreventExitStatus=(.*)`).FindSubmatch(unit)[1]))
	got := h.Server.ProcessState.ExitCode()
	again := got != 0 && !slices.Contains(final, strconv.Itoa(got)) &&
		bytes.Contains(unit, []byte("\nRestart=on-failure\n")) &&
		bytes.Contains(unit, []byte("\nStartLimitIntervalSec=0\n"))
	if got != code || again != restarted {
		h.Fatalf("%v, restarted: %v; want %d, %v", h.Server.ProcessState, again, code, restarted)
	}
}

// Refuses checks that config check and the server refuse alike.
func (h *Host) Refuses(code int, restarted bool, says string) {
	h.Helper()
	h.Exits(code, says, "config", "check", h.Config)
	h.Start()
	h.Says(says)
	h.Ends(code, restarted)
}

// Stop stops the server as systemd does, and checks that it is not restarted.
func (h *Host) Stop() {
	h.Helper()
	h.OK(h.Server.Process.Signal(syscall.SIGTERM))
	h.Ends(0, false)
}

// Reload runs the unit's command on a system that has nothing but a shell.
func (h *Host) Reload() {
	h.Helper()
	script := h.Find(h.Read(UnitFile()), `\nExecReload=/bin/sh -c '(.*)'\n`)
	c := exec.Command("/bin/sh", "-c", strings.ReplaceAll(script, "$$", "$"))
	c.Env = []string{"PATH=" + h.Dir, "MAINPID=" + strconv.Itoa(h.Server.Process.Pid)}
	h.OK(c.Run())
}

// ComesUp starts the server and waits until it is ready.
func (h *Host) ComesUp(environment ...string) {
	h.Helper()
	h.Start(environment...)
	h.Says("ready n1")
}
