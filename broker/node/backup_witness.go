package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker/internal/background"
)

// findWitnesses waits until, for each group, a node other than its source has the same rows at the point. A replica
// that has gone wrong heals itself within the hour, but its backup would stay.
func (m *making) findWitnesses(ctx context.Context) error {
	for group := range uint16(len(m.sources)) {
		if len(m.node.Placement(group).Voters) == 1 {
			continue
		}
		witness, err := m.findWitness(ctx, group)
		if err != nil {
			return fmt.Errorf("comparing the rows of group %d: %w", group, err)
		}
		if m.summary.Witness == "" {
			m.summary.Witness = witness
		}
	}
	return nil
}

// findWitness returns a holder of a group that has the same digest as its source. Nodes that have restarted since the
// point will never say, so it waits for them only a few times as long as for the source's digest.
func (m *making) findWitness(ctx context.Context, group uint16) (string, error) {
	n, s, said := m.node, &m.sources[group], map[string][32]byte{}
	for until := time.Now().Add(checksumPatience); time.Now().Before(until); {
		_, had := said[s.node]
		placement, silent := n.Placement(group), false
		for _, node := range slices.Concat([]string{s.node}, placement.Voters, placement.Learners) {
			if _, known := said[node]; !known && !m.askDigest(ctx, node, group, said) {
				silent = true
				continue
			}
			if own, has := said[s.node]; has && node != s.node && said[node] == own {
				return node, nil
			}
		}
		if !silent {
			break
		}
		if _, has := said[s.node]; !has {
			if err := s.check(); err != nil {
				return "", err
			}
		} else if !had {
			until = time.Now().Add(runnerSilence*n.o.RaftTimeout + 3*time.Since(m.began))
		}
		if err := background.Sleep(ctx, backupLook); err != nil {
			return "", err
		}
	}
	return "", errors.New("no other node confirmed that it has the same state as node " + s.node)
}

// askDigest adds to said the digest that a node has for a group at the run's point, and reports whether it has one.
func (m *making) askDigest(ctx context.Context, node string, group uint16, said map[string][32]byte) bool {
	n := m.node
	if node != n.o.Node && !n.host.Reachable(node) {
		return false // the question would wait for its whole timeout
	}
	a, err := n.askNode(ctx, node, &seedQuestion{what: seedDigest, group: group, index: m.sources[group].index})
	if err != nil || len(a) != 1+32 || a[0] != seedVersion {
		return false
	}
	said[node] = [32]byte(a[1:])
	return true
}
