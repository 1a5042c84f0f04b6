package main

import (
	"bufio"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sealmq/sealmq/cmd/internal/clitest"
	"github.com/sealmq/sealmq/test/testkit"
)

// statefulSet plays Kubernetes for a whole cluster, and runs the commands of docs/operating/install.md. The pod
// sealmq-N has the address 127.0.0.N+1 instead of its DNS name, and a directory as its volume.
type statefulSet struct {
	*pod // the operator's machine
	port int
	pods map[string]*pod
}

// kubectl records changes of the Secret, and otherwise acts on the directories that stand for the volumes.
const kubectl = `#!/bin/sh -e
case "$1 $2 $4" in
"create secret "*) shift 4; for a; do a=${a#--from-file=}; cp "${a#*=}" "secret/${a%=*}"; done ;;
"patch secret --patch-file") cat "$5" >>patches ;;
"patch secret -p") echo "$5" >>patches ;;
"delete pvc "*) rm -r "volumes/$3" ;;
"exec -i -c") cd "volumes/node-$3"; shift 6; exec "$@" ;;
"apply -f "*) ;;
*) exit 1 ;;
esac`

func newStatefulSet(t *testing.T) *statefulSet {
	s := &statefulSet{pod: newPod(t), pods: map[string]*pod{}}
	s.port, _ = strconv.Atoi(s.Find(s.Read(s.Config), `listen = "127.0.0.1:(\d+)"`))
	s.Dir = t.TempDir()
	s.shell("mkdir -p bin secret volumes docs/deploy; touch patches")
	s.OK(os.WriteFile(filepath.Join(s.Dir, "bin", "kubectl"), []byte(kubectl), 0o700))
	s.OK(os.WriteFile(filepath.Join(s.Dir, "docs/deploy/kubernetes.yaml"), []byte(s.manifest), 0o600))
	s.environment = append(s.environment, "SEALMQ_CONTEXT=cluster/context.toml")
	return s
}

// run runs the sh block that contains a text, after another command, and then makes Kubernetes catch up.
func (s *statefulSet) run(before, text string) {
	s.Helper()
	for _, block := range shellBlocks(s.Read(clitest.Path("docs/operating/install.md"))) {
		if strings.Contains(block, text) {
			address := fmt.Sprintf("127.0.0.$((${p#sealmq-}+1)):%d", s.port)
			s.shell("PATH=$PWD/bin:$PATH\n" + before + "\n" +
				strings.ReplaceAll(block, "$p.sealmq.default.svc:7420", address))
			s.reconcile()
			return
		}
	}
	s.Fatalf("no block contains %q", text)
}

// reconcile applies the patches of the Secret, and starts or deletes pods to match the manifest.
func (s *statefulSet) reconcile() {
	for patches := json.NewDecoder(strings.NewReader(s.Read(filepath.Join(s.Dir, "patches")))); patches.More(); {
		var patch struct{ Data map[string]string }
		s.OK(patches.Decode(&patch))
		for name, value := range patch.Data {
			key, err := base64.StdEncoding.DecodeString(value)
			s.OK(err)
			s.OK(os.WriteFile(filepath.Join(s.Dir, "secret", name), key, 0o600))
		}
	}
	s.shell(": >patches")
	manifest := s.Read(filepath.Join(s.Dir, "docs/deploy/kubernetes.yaml"))
	replicas, _ := strconv.Atoi(s.Find(manifest, `replicas: (\d+)`))
	for i := range 5 {
		name := fmt.Sprint("sealmq-", i)
		if p := s.pods[name]; p != nil && i >= replicas {
			s.deletePod(name)
		} else if p == nil && i < replicas {
			host := *s.Host
			p = &pod{Host: &host, volume: filepath.Join(s.Dir, "volumes", "node-"+name), manifest: manifest}
			p.environment = append(s.environment[:len(s.environment):len(s.environment)], "SEALMQ_NODE="+name,
				fmt.Sprint("SEALMQ_ZONE=zone-", i%3), "SEALMQ_ROOT_KEY=file:"+filepath.Join(s.Dir, "secret", name),
				fmt.Sprintf("SEALMQ_OPERATOR_LISTEN=127.0.0.%d:%d", i+1, s.port+2))
			s.OK(os.MkdirAll(p.volume, 0o700))
			s.pods[name] = p
			p.startInit()
		}
	}
}

func (s *statefulSet) deletePod(name string) {
	s.pods[name].Server.Process.Kill()
	s.pods[name].Server.Wait()
	delete(s.pods, name)
}

// install copies the files to pods that wait for them, and starts the nodes.
func (s *statefulSet) install(names string) {
	s.Helper()
	for name := range strings.FieldsSeq(names) {
		s.pods[name].waits("waiting for the files")
	}
	s.run(fmt.Sprintf("pods=%q", names), "tar cz")
	for name := range strings.FieldsSeq(names) {
		p := s.pods[name]
		p.wake()
		p.exitsWith(0)
		p.startNode()
		go discard(p.Lines)
	}
	// Repeating the command waits for the node. A new cluster refuses it until it has reached its feature level.
	s.shell(fmt.Sprintf(`for p in %s; do
		add="sealmq --timeout 5m node add $p=127.0.0.$((${p#sealmq-}+1)):%d"
		for try in $(seq 300); do $add && continue 2; /bin/sleep 0.2; done; exit 1
	done`, names, s.port))
}

// discard reads a node's log, so that the node never blocks on it.
func discard(lines *bufio.Scanner) {
	for lines.Scan() {
	}
}

// lists checks the states of the nodes.
func (s *statefulSet) lists(want string) {
	s.Helper()
	s.shell("sealmq node ls >nodes")
	var states []string
	list := s.Read(filepath.Join(s.Dir, "nodes"))
	for _, m := range regexp.MustCompile(`(?m)^sealmq-\d .* (member|added) `).FindAllStringSubmatch(list, -1) {
		states = append(states, m[1])
	}
	if got := strings.Join(states, " "); got != want {
		s.Fatalf("want %s:\n%s", want, list)
	}
}

func TestKubernetesScales(t *testing.T) {
	testkit.NotWhenShort(t)
	const three = "member member member"
	s := newStatefulSet(t)
	s.run("", "sealmq init --out cluster")
	s.install("sealmq-0 sealmq-1 sealmq-2")
	s.shell(`sealmq id new shop; sealmq grant add shop manage,send orders; sealmq --as shop mailbox create orders
		sealmq --as shop send orders kept; sealmq status | grep zone-2`)

	s.run("", "replicas: 5")
	s.install("sealmq-3 sealmq-4")
	s.lists(three + " member member")

	// This copy is worse than a forgotten volume, because its node has not destroyed its keys.
	old := s.pods["sealmq-4"]
	s.OK(old.Server.Process.Signal(syscall.SIGSTOP))
	s.shell("cp -a volumes/node-sealmq-4 old-volume; cp secret/sealmq-4 old-key")
	s.OK(old.Server.Process.Signal(syscall.SIGCONT))
	s.run("", "replicas: 3")
	s.lists(three)

	s.shell("mv old-volume volumes/node-sealmq-4")
	s.run("", "replicas: 5")
	s.install("sealmq-3")
	old = s.pods["sealmq-4"]
	old.Says("asleep") // the new root key does not open the old data
	s.shell("cp secret/sealmq-4 new-key; cp old-key secret/sealmq-4")
	old.wake()
	old.exitsWith(0)
	old.startNode()
	stuck := time.AfterFunc(clitest.Patience, func() { old.Server.Process.Kill() })
	old.Says("removed from the cluster")
	old.exitsWith(7)
	stuck.Stop()
	s.lists(three + " member added")

	s.deletePod("sealmq-4")
	s.shell("rm -r volumes/node-sealmq-4; cp new-key secret/sealmq-4")
	s.reconcile()
	s.install("sealmq-4")
	s.lists(three + " member member")
	s.shell("sealmq --as shop recv orders | grep kept")
}
