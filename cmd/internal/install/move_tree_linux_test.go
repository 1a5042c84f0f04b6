package install

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// TestMoveTreeResumes starts a move from each state in which an earlier one can have stopped.
func TestMoveTreeResumes(t *testing.T) {
	const (
		setUp = `mkdir -p prod/ca job; echo key >prod/ca/key; chmod 600 prod/ca/key; touch -t 202001010000 prod/ca/key
			echo context >prod/context.toml; ln -s ca/key prod/link; cp -a prod wanted;`
		copied = "cp -a prod job/cluster;"
		link   = `ln -s "$PWD/job/cluster" `
		isDone = `test -L prod; diff -r wanted prod/; test -L prod/link
			test "$(echo * job/*)" = 'job prod wanted job/cluster'
			test "$(stat -c '%a %Y' prod/ca/key)" = "$(stat -c '%a %Y' wanted/ca/key)"`
		isKept = "test ! -L prod; diff -r wanted prod"
	)
	for name, c := range map[string]struct {
		before, after string
		isRefused     bool
	}{
		"not begun":   {before: "", after: isDone},
		"half copied": {before: "mkdir job/cluster.copying; echo con >job/cluster.copying/context.toml", after: isDone},
		"copied":      {before: copied, after: isDone},
		"linked":      {before: copied + link + "prod.moved", after: isDone},
		"exchanged":   {before: copied + "mv prod prod.moved; rm -r prod.moved/ca;" + link + "prod", after: isDone},
		"finished":    {before: copied + "rm -r prod;" + link + "prod", after: isDone},

		"changed since the copy": {copied + "echo new >job/cluster/name", isKept + "; ls job/cluster/name", true},
		"another prod.moved":     {"mkdir prod.moved", isKept + "; test -d prod.moved", true},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			shell := func(script string) {
				t.Helper()
				c := exec.Command("sh", "-ec", script)
				c.Dir, c.Env = dir, append(os.Environ(), "PWD="+dir)
				if out, err := c.CombinedOutput(); err != nil {
					t.Fatalf("%v: %s", err, out)
				}
			}
			shell(setUp + c.before)
			from, to := filepath.Join(dir, "prod"), filepath.Join(dir, "job", "cluster")
			if err := moveTree(from, findMoved(from, to), to); (err != nil) != c.isRefused {
				t.Fatalf("the move has returned %v", err)
			}
			shell(c.after)
		})
	}
}
