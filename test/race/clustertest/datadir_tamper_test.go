package clustertest

import (
	"testing"

	"github.com/sealmq/sealmq/internal/sys/files"
	. "github.com/sealmq/sealmq/test/fixture"
)

func TestTruncatedOrMovedFilesAreRefused(t *testing.T) {
	Simulate(t, func(t *testing.T) {
		c := StartCluster(t, 1, 1, nil)
		box := c.Owned(t, "damage", "damage.box")
		NewSender(box).Put(c.Leading(t, "damage", "damage.box"), 100)
		Check(t, c.Stop())
		data := c.Nodes["n1"].DataDir
		newest := func(pattern string) (path string, content []byte) {
			paths := Try(files.Glob(data, pattern)).In(t)
			path = paths[len(paths)-1]
			return path, Try(files.ReadFile(path)).In(t)
		}
		for _, pair := range [][2]string{
			{"state/MANIFEST-*", "keys/MANIFEST-*"}, {"keys/MANIFEST-*", "bodies/MANIFEST-*"},
			{"state/*.sst", "keys/*.sst"}, {"keys/*.sst", "state/*.sst"},
		} {
			path, original := newest(pair[0])
			_, other := newest(pair[1])
			for _, content := range [][]byte{original[:len(original)/2], other} {
				Write(t, path, content)
				c.RefusesToStart(t, c.Nodes["n1"], DataError(), data)
			}
			Write(t, path, original)
		}
		Check(t, c.Start("n1"))
	})
}
