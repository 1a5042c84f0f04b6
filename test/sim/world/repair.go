package world

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/storage"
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

// CorruptBodies makes a node that is held down start with zeros in place of its relocated bodies. The files of bodies/
// stay valid, so the node notices nothing until it reads such a body. [Node.CheckBodies] makes it repair them.
func (n *Node) CorruptBodies() {
	n.mayLackBodies.Store(true)
	n.corrupting.Store(true)
}

// corruptBodies must be called before the groups start, because only one goroutine may write their relocations.
func (p *process) corruptBodies() {
	w, stores, corrupted := p.node.world, p.opened.Stores, 0
	for group := uint16(1); int(group) <= w.Groups(); group++ {
		if stores.Absent(group) {
			continue
		}
		var live []storage.Placed
		err := stores.Reader(group).EachLive(0, math.MaxUint64, func(m *storage.Placed) { live = append(live, *m) })
		relocation := stores.NewRelocation(group)
		for _, m := range live {
			if _, absent := stores.Body(group, &m.Address); absent == nil && err == nil {
				relocation.Put(&m, make([]byte, m.Length))
				err = relocation.Commit()
				corrupted++
			}
		}
		if err := errors.Join(err, relocation.Close()); err != nil {
			w.Failf("cannot corrupt the bodies of %s: %v", p.node.Name, err)
		}
	}
	w.Logf("%s: corrupted %d bodies", p.node.Name, corrupted)
}

// Repair does what docs/operating/node-repair.md prescribes for a node that is held down. With [broker.CureReplace],
// the node loses its data directory first.
func (n *Node) Repair(cure broker.Cure) error {
	if cure == broker.CureCopy && len(n.Options().Members) == 1 && len(n.world.Members()) > 1 {
		cure = broker.CureReplace // The first node of a grown cluster cannot read its layout.
	}
	if cure == broker.CureReplace {
		n.updateMembers() // The node forgets the layout.
	}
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
