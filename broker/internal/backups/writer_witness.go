package backups

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker/internal/peerrpc"
	"github.com/sealmq/sealmq/broker/layout"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/storage"
)

// findWitnesses waits until, for each group, a node other than its source has the same rows at the point. A replica
// that has diverged is replaced within the hour, but a backup made from it would stay wrong.
func (w *writer) findWitnesses(ctx context.Context) error {
	for group := range uint16(len(w.sources)) {
		if countVoters(w.node.Layout(), group) <= 1 || w.row.Run.Lost.Has(group) {
			continue
		}
		witness, err := w.findWitness(ctx, group)
		if err != nil {
			return fmt.Errorf("comparing the rows of group %d: %w", group, err)
		}
		if w.summary.Witness == "" {
			w.summary.Witness = witness
		}
	}
	return nil
}

// countVoters counts the voters of a group that no recovery has given up.
func countVoters(l *storage.Layout, group uint16) (voters int) {
	for _, name := range l.Groups[group].Voters {
		if n := layout.Find(l, name); n == nil || !n.Lost {
			voters++
		}
	}
	return voters
}

// findWitness returns a holder of a group that has the same digest as its source. Nodes that have restarted since the
// point have no digest, so it waits for them only a few times as long as for the source's digest.
func (w *writer) findWitness(ctx context.Context, group uint16) (string, error) {
	s := &w.sources[group]
	digests := map[string][32]byte{}
	for until := time.Now().Add(w.o.DigestTimeout); time.Now().Before(until); {
		_, had := digests[s.node]
		placement := w.node.Layout().Groups[group]
		silent := false
		for _, node := range slices.Concat([]string{s.node}, placement.Voters, placement.Learners) {
			if _, known := digests[node]; !known && !w.askDigest(ctx, node, group, digests) {
				silent = true
				continue
			}
			if own, has := digests[s.node]; has && node != s.node && digests[node] == own {
				return node, nil
			}
		}
		if !silent {
			break
		}
		if _, has := digests[s.node]; !has {
			if err := s.checkReplica(); err != nil {
				return "", err
			}
		} else if !had {
			until = time.Now().Add(runnerSilence*w.o.RaftTimeout + 3*time.Since(w.began))
		}
		if err := beat.Sleep(ctx, activePoll); err != nil {
			return "", err
		}
	}
	return "", errors.New("no other node confirmed that it has the same state as node " + s.node)
}

// askDigest adds to digests the digest that a node has for a group at the run's point, and reports whether it has one.
func (w *writer) askDigest(ctx context.Context, node string, group uint16, digests map[string][32]byte) bool {
	if node != w.o.Self && !w.o.Peers.Reachable(node) {
		return false // the request would wait for its whole timeout
	}
	call := &peerrpc.Digest{Group: group, Index: w.sources[group].index}
	if w.o.Peers.Call(ctx, node, call) != nil {
		return false
	}
	digests[node] = call.Reply
	return true
}
