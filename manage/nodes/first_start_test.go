package nodes

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"io"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/network"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/test/sim/bubble"
	"github.com/sealmq/sealmq/test/sim/simnet"
)

// The first start knows only the address of n1, which names n2.
func TestFirstStartNeedsAllNodesAndThePermit(t *testing.T) {
	const all = "prepare n1, prepare n2, spend n1 n2, release n1, release n2"
	noPermit, prepared := errors.New("no permit"), broker.StartReply{Prepared: true}
	for name, c := range map[string]struct {
		n1, n2       broker.StartReply
		n2Delay      time.Duration
		check, spend error
		exit         int
		steps, names string
	}{
		"all wait":            {steps: all},
		"one is late":         {n2Delay: time.Second, steps: all},
		"one is too late":     {n2Delay: time.Hour, exit: fail.ExitUnreachable},
		"one has run":         {n2: broker.StartReply{HasRun: true}, exit: fail.ExitConflict, names: "n2"},
		"one lists no others": {n2: broker.StartReply{Members: map[string]string{}}, exit: fail.ExitUsage, names: "n2"},
		"one cannot start":    {n2: broker.StartReply{Error: "disk full"}, exit: fail.ExitFailure, names: "disk full"},
		"no permit":           {n1: prepared, check: noPermit, exit: fail.ExitFailure, names: "no permit"},
		"both are prepared":   {n1: prepared, n2: prepared, check: noPermit, steps: all},
		"permit is not spent": {spend: noPermit, exit: fail.ExitFailure, steps: "prepare n1, prepare n2, spend n1 n2"},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Run(t, func(t *testing.T) {
				simnet.New(t, simnet.Options{})
				authority, err := pki.CreateAuthority(pki.Operator, [16]byte{1})
				must(t, err)
				f := &fakeNodes{t: t, authority: authority, check: c.check, spend: c.spend, members: map[string]string{
					"n1": network.Simulated().NodeAddress(), "n2": network.Simulated().NodeAddress(),
				}}
				f.startNode("n1", c.n1, 0)
				f.startNode("n2", c.n2, c.n2Delay)
				s := FirstStart{Address: f.members["n1"], Permit: f}
				s.Operator = f.loadCredentials(authority.IssueOperator("admin", 24*time.Hour))
				ctx, cancel := context.WithTimeout(t.Context(), 2500*time.Millisecond)
				defer cancel()
				started, err := s.Run(ctx)
				if c.exit == fail.ExitOK {
					must(t, err)
				} else {
					wantRefusal(t, err, c.exit, c.names)
				}
				if steps := strings.Join(f.steps, ", "); steps != c.steps || started != (c.exit == fail.ExitOK) {
					t.Errorf("started is %v after the steps %q, want %q", started, steps, c.steps)
				}
			})
		})
	}
}

// fakeNodes are waiting nodes on a simulated network, and their permit. They record each step that changes something.
type fakeNodes struct {
	t            *testing.T
	authority    *pki.Authority
	members      map[string]string
	check, spend error

	mu    sync.Mutex
	steps []string
}

func (f *fakeNodes) Check() error { return f.check }

func (f *fakeNodes) Spend(nodes []string) error {
	f.recordStep("spend " + strings.Join(nodes, " "))
	return f.spend
}

func (f *fakeNodes) recordStep(step string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.steps = append(f.steps, step)
}

func (f *fakeNodes) loadCredentials(leaf pki.Leaf, err error) *pki.Credentials {
	dir := f.t.TempDir()
	cert, key := filepath.Join(dir, "leaf.crt"), filepath.Join(dir, "leaf.key")
	must(f.t, errors.Join(err, leaf.Save(cert, key), f.authority.Save(dir)))
	c, err := pki.LoadCredentials(pki.Files{Cert: cert, Key: key, CAs: []string{pki.CertFile(dir, pki.Operator)}})
	must(f.t, err)
	return c
}

// startNode serves the steps of a first start. The node closes all connections until the delay has passed.
func (f *fakeNodes) startNode(name string, state broker.StartReply, delay time.Duration) {
	if state.Members == nil {
		state.Members = f.members
	}
	credentials, ready := f.loadCredentials(f.authority.IssueNode(name, nil, 24*time.Hour)), time.Now().Add(delay)
	config := credentials.Server(func(pki.Name) error { return nil }, broker.StartALPN)
	listener, err := network.Listen(f.members[name])
	must(f.t, err)
	go func() {
		for raw, err := listener.Accept(); err == nil; raw, err = listener.Accept() {
			c, step := tls.Server(raw, config), []byte{0}
			if !time.Now().Before(ready) {
				io.ReadFull(c, step) // After a failure, the step is 0 and changes nothing.
				switch broker.StartStep(step[0]) {
				case broker.StartPrepare:
					state.Prepared = true
					f.recordStep("prepare " + name)
				case broker.StartRelease:
					f.recordStep("release " + name)
				}
				json.NewEncoder(c).Encode(state)
			}
			raw.Close()
		}
	}()
}
