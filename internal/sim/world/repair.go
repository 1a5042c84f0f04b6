package world

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/durable"
	"github.com/sealmq/sealmq/internal/files"
)

// Damage changes one file of a node that is held down. pattern selects files below the data directory, and pick chooses
// among those that are not empty. change returns the new contents, or nil to delete the file. Damage reports whether
// there was such a file. Until [Node.Repair], the node may exit and log errors.
func (n *Node) Damage(pattern string, pick int, change func([]byte) []byte) (bool, error) {
	dir, pattern := filepath.Split(filepath.Join(n.Options().DataDir, pattern))
	entries, err := files.ReadDir(dir)
	entries = slices.DeleteFunc(entries, func(e os.DirEntry) bool {
		matches, _ := filepath.Match(pattern, e.Name())
		info, err := e.Info()
		return !matches || err != nil || info.Size() == 0
	})
	if len(entries) == 0 {
		return false, err
	}
	path := filepath.Join(dir, entries[pick%len(entries)].Name())
	content, err := files.ReadFile(path)
	if err != nil {
		return false, err
	}
	n.world.Logf("%s: damaging %s", n.Name, path[len(n.Dir)+1:])
	n.damaged.Store(true)
	n.mayLackBodies.Store(true)
	if content = change(content); content == nil {
		return true, errors.Join(files.Remove(path), durable.SyncDir(dir))
	}
	return true, durable.Replace(path, content)
}

// Repair does what docs/operating/node-repair.md prescribes for a node that is held down. With [broker.CureReplace],
// the node loses its data directory first.
func (n *Node) Repair(cure broker.Cure) error {
	o := n.Options()
	if cure == broker.CureReplace {
		if err := files.RemoveAll(o.DataDir); err != nil {
			return err
		}
	}
	replica, err := broker.Reseed(o)
	if err != nil {
		return fmt.Errorf("reseeding %s: %w", n.Name, err)
	}
	n.world.Logf("%s is reseeded; new replica: %q", n.Name, replica)
	n.damaged.Store(false)
	n.mu.Lock()
	defer n.mu.Unlock()
	n.refusal = nil
	return nil
}
