package backup

import (
	"context"
	"math"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/internal/codec"
)

// The settings of listeners can be longer than a summary allows, and version 0.7.0 refuses a summary with more fields.
// So they are the rows of a group that no cluster has. That version verifies and prunes these rows, and ignores them.
const listenersGroup = math.MaxUint16

// WriteListeners writes [NodeSetup.Listeners] of all nodes. A row's key is the node's name, a space and the setting.
func (r *Run) WriteListeners(s *Setup) error {
	_, err := r.WriteRows(listenersGroup, func(fn func(key, row []byte) error) error {
		// The order must not depend on the writer, or each writer would upload the same settings again.
		for _, n := range slices.SortedFunc(slices.Values(s.Nodes), compareNodes) {
			for _, setting := range n.Listeners {
				if err := fn([]byte(n.Node+" "+setting.Key), []byte(setting.Value)); err != nil {
					return err
				}
			}
		}
		return nil
	})
	return err
}

func compareNodes(a, b NodeSetup) int { return strings.Compare(a.Node, b.Node) }

// ReadListeners adds [NodeSetup.Listeners] to the setup in the summary. The values are unchecked.
func (b *Opened) ReadListeners(ctx context.Context) error {
	setup := b.Summary.Setup
	if setup == nil {
		return nil
	}
	return b.each(ctx, b.List.of(KindRows, listenersGroup), func(r *codec.Reader) error {
		node, key, _ := strings.Cut(string(r.Bytes(r.Len())), " ")
		value := string(r.Bytes(r.Len()))
		if i := slices.IndexFunc(setup.Nodes, func(n NodeSetup) bool { return n.Node == node }); i >= 0 {
			setup.Nodes[i].Listeners = append(setup.Nodes[i].Listeners, Setting{key, value})
		}
		return nil
	})
}
