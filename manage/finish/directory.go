package finish

import (
	"errors"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/filelock"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/internal/sys/textfile"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/tree"
)

// lockTree keeps other runs out of a cluster's directory until f.unlock. The file stays, so that an interrupted move
// finds the directory equal to its copy.
func (f *finisher) lockTree(dir string) error {
	file, err := files.OpenFile(tree.FinishLock(dir), os.O_CREATE|os.O_RDONLY, 0o644)
	if err != nil {
		return err
	}
	if err = filelock.TryLock(file); err == nil {
		f.locks = append(f.locks, file)
		return nil
	}
	file.Close()
	if errors.Is(err, filelock.ErrLocked) {
		return fail.Exists("another command is finishing the restore in "+dir, "try again when it has ended")
	}
	return err
}

// unlock releases the directory, and its original if it has moved.
func (f *finisher) unlock() {
	for _, file := range f.locks {
		_ = filelock.Release(file) // The end of the process releases it too.
	}
}

// recallElsewhere adds the jobs that earlier runs have left on other machines to f.Elsewhere, except those that this
// run installs. Unless the run only plans, it saves that list.
func (f *finisher) recallElsewhere() error {
	path := tree.JobsElsewhereFile(tree.OfCA(f.caDir))
	text, err := textfile.ReadFile(path, textfile.MaxBytes)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	saved := strings.Fields(string(text))
	all := slices.Compact(slices.Sorted(slices.Values(slices.Concat(saved, f.Elsewhere))))
	f.Elsewhere = slices.DeleteFunc(all, func(job string) bool { return slices.Contains(f.Jobs, job) })
	if !f.Yes || slices.Equal(saved, f.Elsewhere) {
		return nil
	}
	return durable.Replace(path, []byte(strings.Join(f.Elsewhere, " ")+"\n"))
}
