package clustertest

import (
	"path/filepath"
	"testing"

	"github.com/sealmq/sealmq/internal/sys/files"
)

func TestTruncatedOrMovedFilesAreRefused(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := startCluster(t, 1, 1, nil)
		box := c.owned(t, "damage", "damage.box")
		newSender(box).put(c.leading(t, "damage", "damage.box"), 100)
		check(t, c.stop())
		data := c.nodes["n1"].DataDir
		newest := func(pattern string) (path string, content []byte) {
			paths := try(files.Glob(filepath.Join(data, pattern))).in(t)
			path = paths[len(paths)-1]
			return path, try(files.ReadFile(path)).in(t)
		}
		for _, pair := range [][2]string{
			{"state/MANIFEST-*", "keys/MANIFEST-*"}, {"keys/MANIFEST-*", "bodies/MANIFEST-*"},
			{"state/*.sst", "keys/*.sst"}, {"keys/*.sst", "state/*.sst"},
		} {
			path, original := newest(pair[0])
			_, other := newest(pair[1])
			for _, content := range [][]byte{original[:len(original)/2], other} {
				write(t, path, content)
				c.refusesToStart(t, c.nodes["n1"], dataError(), data)
			}
			write(t, path, original)
		}
		check(t, c.start("n1"))
	})
}
