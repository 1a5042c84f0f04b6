package main

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/sealmq/sealmq/internal/durable"
	"github.com/sealmq/sealmq/internal/process"
)

// loadNode is loadConfig for a command that opens the node's data. Run as root, the command first becomes the user that
// the data belongs to. So it may do what the node may, and leaves no file that the node cannot open.
func (a *app) loadNode(file string, flags map[string]string) (*config, error) {
	c, err := readConfig(file, os.Environ(), flags)
	if err != nil {
		return nil, err
	}
	if os.Geteuid() != 0 {
		return c.safe()
	}
	if uid, gid := c.owner(); uid != 0 {
		name, err := process.Become(uid, gid)
		if err != nil {
			return nil, withHint(fmt.Errorf("the node's files belong to the user %s: %w", name, err),
				"run this command as that user")
		}
		a.out.say("acting as the user %s, who owns the node's files", name)
	}
	return c.safe()
}

// owner returns whom the node's data belongs to. That is root if any of it is root's: the node has run as root then,
// and nobody else can run it. Where there is no data, it is the owner of the place for it, or of the configuration.
func (c *config) owner() (uid, gid int) {
	data := c.path("data")
	files := 0
	fs.WalkDir(os.DirFS(data), ".", func(_ string, e fs.DirEntry, err error) error {
		if durable.IsLostAndFound(e) {
			return fs.SkipDir
		}
		if err != nil || !e.Type().IsRegular() {
			return nil
		}
		if info, err := e.Info(); err == nil {
			files++
			if uid, gid = process.Owner(info); uid == 0 {
				return fs.SkipAll
			}
		}
		return nil
	})
	for _, path := range []string{data, filepath.Dir(data), c.file} {
		if info, err := os.Stat(path); err == nil && files == 0 && uid == 0 {
			uid, gid = process.Owner(info)
		}
	}
	return uid, gid
}

// mixedOwners returns a warning if root is about to use data in a directory of another user, and else nothing.
func (c *config) mixedOwners() []string {
	if info, err := os.Stat(c.path("data")); err == nil && os.Geteuid() == 0 {
		if uid, gid := process.Owner(info); uid != 0 {
			return []string{c.problem("data", fmt.Sprintf("has files of root, so only root can run this node; "+
				"stop it and run: chown -R %d:%d %s", uid, gid, c.path("data"))).Error()}
		}
	}
	return nil
}
