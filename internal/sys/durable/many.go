package durable

import (
	"errors"
	"os"
	"path/filepath"

	"github.com/sealmq/sealmq/internal/sys/files"
)

// syncAllFrom is from how many files on one sync of their file system is better than one for each. It also waits for
// what other programs have written.
const syncAllFrom = 16

// CreateAll creates the given files in a directory, readable by their owner only. On error, it leaves none of them
// behind. A crash during the call may leave empty files.
func CreateAll(dir string, contents map[string][]byte) (err error) {
	var made []string
	defer func() {
		for i := 0; err != nil && i < len(made); i++ {
			files.Remove(made[i])
		}
	}()
	d, err := files.Open(dir) // now, because syncAll reports what has failed since
	if err != nil {
		return err
	}
	defer d.Close()
	real, isReal := d.(*os.File)
	together := canSyncAll && isReal && len(contents) >= syncAllFrom
	for name, b := range contents {
		f, err := files.OpenFile(filepath.Join(dir, name), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if err != nil {
			return err
		}
		made = append(made, f.Name())
		if err = Adopt(f); err == nil {
			_, err = f.Write(b)
		}
		if err == nil && !together {
			err = f.Sync()
		}
		if err = errors.Join(err, f.Close()); err != nil {
			return err
		}
	}
	if together {
		return syncAll(real)
	}
	return SyncDir(dir)
}
