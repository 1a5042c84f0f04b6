package service

import (
	"context"
	"testing"
	"time"

	"github.com/sealmq/sealmq/manage/access"
	"github.com/sealmq/sealmq/manage/ops"
	"github.com/sealmq/sealmq/manage/renewal"
	"github.com/sealmq/sealmq/manage/tree"
	"github.com/sealmq/sealmq/test/sim/bubble"
	"github.com/sealmq/sealmq/test/sim/world"
)

// The first node of a cluster accepts connections before the others have started.
func TestCommandsWaitForAQuorum(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		w := world.New(t, world.Config{Seed: 1, Nodes: 3, Groups: 1})
		s := site{t, w, w.Context(), tree.CADir(w.Dir)}
		o := s.operator()
		cluster := access.Cluster{
			Env: ops.Env{Timeout: time.Minute, Say: s.Errorf}, Client: o.Client, Context: o.Context, CA: o.CA,
		}
		spec := Spec{Name: "billing", Out: Output{Path: s.world.Scratch + "/billing.creds"}}
		for i, command := range []func() error{
			func() error { return o.Add(s.ctx, spec) },
			func() error { _, err := o.List(s.ctx); return err },
			func() error { _, err := cluster.Export(s.ctx); return err },
		} {
			for _, n := range w.Nodes() {
				n.Stop()
			}
			w.Nodes()[0].Start()
			time.Sleep(10 * time.Second)
			result := make(chan error)
			go func() { result <- command() }()
			time.Sleep(10 * time.Second)
			w.Nodes()[1].Start()
			w.Nodes()[2].Start()
			if err := <-result; err != nil {
				t.Errorf("command %d: %v", i, err)
			}
		}
	})
}

// "service rm" goes on to remove the grants, however long it would take to list all mailboxes.
func TestNotingBlockedKeysLeavesTime(t *testing.T) {
	simulate(t, func(s site) {
		operator := s.world.Admin()
		s.world.Nodes()[0].Stop()
		ctx, cancel := context.WithTimeout(s.ctx, 30*time.Second)
		defer cancel()
		began := time.Now()
		err := renewal.NoteBlockedKeys(ctx, operator, s.ca, "billing", began)
		if took := time.Since(began); err == nil || took > 20*time.Second {
			s.Errorf("got %v after %v", err, took)
		}
		s.world.Nodes()[0].Start()
	})
}
