package broker

import (
	"cmp"
	"context"
	"log/slog"

	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/internal/atrest"
)

// GroupEnd says how far the log of a group reaches on a node that is not running.
type GroupEnd = node.GroupEnd

// Format makes a node's data directory: key rings, an empty journal, empty stores, and last the NODE file. It refuses a
// directory that is not empty. If it fails, it removes what it has made.
func Format(o Options) error {
	if err := o.fill(); err != nil {
		return err
	}
	n := o.node()
	return node.Format(&n, o.Node)
}

// InUse reports whether a process uses a data directory. It changes nothing. The answer may be outdated a moment later:
// only Open can tell for certain.
func InUse(dataDir string) bool { return node.InUse(dataDir) }

// ReadRings returns the data keys of a node, for tools that look into its files.
func ReadRings(o Options) (*atrest.Rings, error) {
	n := o.node()
	return node.ReadRings(&n)
}

// Reseed makes a node that is not running take a seed when it is opened next. The seed replaces all its stores; its
// journal must be undamaged. If the data directory is missing or empty, Reseed makes a new one and returns the name of
// a new replica, because nobody knows any more what the old one has voted for.
func Reseed(o Options) (replica string, err error) {
	if err := o.fill(); err != nil {
		return "", err
	}
	n := o.node()
	return node.Reseed(&n)
}

// Inspect returns how far the log of each group reaches on a node that is not running.
func Inspect(o Options) ([]GroupEnd, error) {
	if err := o.fill(); err != nil {
		return nil, err
	}
	return node.Inspect(o.node())
}

// Recover makes a node that is not running go on alone when it is opened next, without the other nodes. It returns how
// far the log of each group reaches.
func Recover(o Options) ([]GroupEnd, error) {
	if err := o.fill(); err != nil {
		return nil, err
	}
	return node.Recover(o.node())
}

// Restore makes a node's data directory from a backup: see [node.Restore].
func Restore(ctx context.Context, o Options, from node.Restoration) (*node.Restored, error) {
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	if err := o.fill(); err != nil {
		return nil, err
	}
	n := o.node()
	return node.Restore(ctx, &n, from)
}
