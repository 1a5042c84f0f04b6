package main

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/spf13/pflag"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/cmd/internal/clitest"
	"github.com/sealmq/sealmq/cmd/internal/command/sidecar"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/nodeconfig"
)

// runStopped runs a command that has been told to stop, so that a server ends as soon as it has started.
func runStopped(args ...string) (exit int, output string) {
	ctx, stop := context.WithCancel(context.Background())
	stop()
	var out lockedBuffer
	exit = run(ctx, args, strings.NewReader(""), &out, &out)
	return exit, out.String()
}

func isOneError(output string) bool { return strings.Count("\n"+output, "\nsealmq: ") == 1 }

func writeSettings(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestWrongValuesOfANodeAreRefused(t *testing.T) {
	t.Setenv("SEALMQ_CONTEXT", "")
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	created, err := local.Provision(local.Options{Dir: filepath.Join(t.TempDir(), "tree"), Nodes: 1})
	if err != nil {
		t.Fatal(err)
	}
	created.Close()
	file := created.Nodes[0].ConfigFile()
	written, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	complete := strings.NewReplacer("[\n", "[", ",\n]", "]").Replace(string(written)) + "\n[metrics]\n"
	writeSettings(t, file, complete)
	if exit, output := runStopped("config", "check", file); exit != fail.ExitOK {
		t.Fatalf("the complete file gives %d: %s", exit, output)
	}
	values, root := clitest.WrongValues(t, t.TempDir()), t.TempDir()
	numbers := []nodeconfig.Kind{
		nodeconfig.KindCount, nodeconfig.KindSize, nodeconfig.KindDuration, nodeconfig.KindShare,
	}
	for _, k := range nodeconfig.Keys {
		refusals := 0
		for _, value := range values {
			writeSettings(t, file, clitest.WithSetting(complete, k.Name, value))
			// Both commands begin by reading the file, so one refusal at that step shows them for all others.
			if _, err := nodeconfig.Read(file, nil, nil); err != nil && fail.Explain(err).Exit == fail.ExitUsage {
				refusals++
				if refusals > 1 {
					continue
				}
			}
			exit, output := runStopped("config", "check", file)
			isOtherData := exit == fail.ExitIntegrity && (k.Name == "data" || k.Name == "cluster.incarnation")
			if exit != fail.ExitOK && (exit != fail.ExitUsage && !isOtherData || !isOneError(output)) {
				t.Errorf("%s = %.40s: got %d: %.300s", k.Name, value, exit, output)
			}
			_, diagnosis := runStopped("doctor", "--config", file, "--root", root)
			if strings.Contains(diagnosis, "[would_not_start]") != (exit != fail.ExitOK) {
				t.Errorf("%s = %.40s: the check gives %d, and the doctor says %.300s", k.Name, value, exit, diagnosis)
			}
			if exit == fail.ExitOK && slices.Contains(numbers, k.Kind) {
				checkNodeRuns(t, file, k.Name+" = "+value)
			}
		}
	}
}

// checkNodeRuns starts a node in a process of its own, and stops it once it is ready.
func checkNodeRuns(t *testing.T, file, setting string) {
	ctx, cancel := context.WithTimeout(t.Context(), clitest.Patience)
	defer cancel()
	var stderr bytes.Buffer
	node := exec.CommandContext(ctx, "sealmq", "server", "--config", file)
	node.Stderr = &stderr
	stdout, err := node.StdoutPipe()
	if err == nil {
		err = node.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	_, err = io.ReadFull(stdout, make([]byte, len("ready")))
	cancel()
	node.Wait()
	if err != nil {
		t.Errorf("%s: the node has not become ready: %.1500s", setting, &stderr)
	}
}

// sidecarSite has the arguments with which a sidecar starts.
type sidecarSite struct {
	context string
	args    []string
}

func newSidecarSite(t *testing.T) sidecarSite {
	t.Chdir(t.TempDir()) // The sidecar creates the secrets whose files are missing.
	cluster := clienttest.StartWith(t, clienttest.Options{Logger: slog.New(slog.DiscardHandler)})
	cluster.Client("shop")
	webhook := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(webhook.Close)
	s := sidecarSite{context: cluster.ContextOf("shop")}
	s.args = []string{
		"--context", s.context, "sidecar", "--listen", "127.0.0.1:0", "--probe-listen", "127.0.0.1:0",
		"--token-file", "token", "--push", "shop=" + webhook.URL, "--push-secret", "secret", "--grace", "0",
	}
	if exit, output := runStopped(s.args...); exit != fail.ExitOK {
		t.Fatalf("the complete settings give %d: %s", exit, output)
	}
	return s
}

// check expects that the sidecar either starts, or reports one error with the documented exit code.
func (s sidecarSite) check(t *testing.T, setting string, more ...string) {
	t.Helper()
	exit, output := runStopped(slices.Concat(s.args, more)...)
	isNoIdentity := exit == fail.ExitNotFound && strings.HasPrefix(setting, "identity =")
	if exit != fail.ExitOK && (exit != fail.ExitUsage && !isNoIdentity || !isOneError(output)) {
		t.Errorf("%.60q: got %d: %.300s", setting, exit, output)
	}
}

func TestWrongValuesOfASidecarAreRefused(t *testing.T) {
	s, texts := newSidecarSite(t), clitest.WrongTexts(t, t.TempDir())
	sidecar.NewCommand(&cli.App{}).Flags().VisitAll(func(f *pflag.Flag) {
		for _, text := range texts {
			// The default port is not this test's, and a long grace period would be waited for.
			if f.Name == "listen" && text == "" || f.Name == "grace" && strings.HasSuffix(text, "h") {
				continue
			}
			s.check(t, "--"+f.Name+"="+text, "--"+f.Name+"="+text)
		}
	})
}

func TestWrongValuesOfAContextAreRefused(t *testing.T) {
	s, values := newSidecarSite(t), clitest.WrongValues(t, t.TempDir())
	complete, err := os.ReadFile(s.context)
	if err != nil {
		t.Fatal(err)
	}
	keys := []string{"version", "nodes.n1"}
	for field := range reflect.TypeFor[client.Context]().Fields() {
		if field.IsExported() {
			keys = append(keys, strings.ToLower(field.Name))
		}
	}
	for _, key := range keys {
		for _, value := range values {
			writeSettings(t, s.context, clitest.WithSetting(string(complete), key, value))
			s.check(t, key+" = "+value)
		}
	}
}

type lockedBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.Write(p)
}

func (b *lockedBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.String()
}
