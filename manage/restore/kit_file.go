package restore

import (
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"

	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/parse"
	"github.com/sealmq/sealmq/manage/tree"
)

const unwritableHint = "name a file in a directory that you can write to. To replace a kit, first copy it there"

// ReadKit opens the file of a kit. It asks for the passphrase only if the file looks like one.
func ReadKit(file string, passphrase func() (string, error)) (*backup.Kit, error) {
	f, info, err := parse.OpenRegular(file)
	if err != nil {
		return nil, fail.Usage("--kit %s: %s", file, fail.FileReason(err))
	}
	defer f.Close()
	sealed, err := backup.CheckKit(f, info.Size())
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	text, err := passphrase()
	if err != nil {
		return nil, err
	}
	kit, err := sealed.Open(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return kit, nil
}

// writeKit writes a kit and reads it back. An older kit is replaced only after that.
func writeKit(file string, kit *backup.Kit, passphrase string, replace bool) error {
	sealed, err := backup.SealKit(kit, passphrase)
	if err != nil {
		return err
	}
	path := file
	if replace {
		if file, err = filepath.EvalSymlinks(file); err != nil {
			return err
		}
		path = file + "." + rand.Text()[:8]
	}
	if err := durable.Create(path, sealed, 0o600); err != nil {
		return fail.WithHint(fail.Usage("cannot write the kit: %v", err), unwritableHint)
	}
	back, err := ReadKit(path, func() (string, error) { return passphrase, nil })
	if err == nil && !reflect.DeepEqual(back, kit) {
		err = errors.New("it differs from what was written")
	}
	if err != nil {
		err = fmt.Errorf("the kit could not be read back, and was removed: %v", err)
	} else if replace {
		err = durable.Rename(path, file)
	}
	if err != nil {
		os.Remove(path)
	}
	return err
}

// checkKitPlace returns an error if a kit's file would lie in the destination of the backups, under any path, or in the
// directories that are copied to the nodes.
func checkKitPlace(file, ca string, kit *backup.Kit) error {
	if target, err := filepath.EvalSymlinks(file); err == nil {
		file = target
	}
	parent, _ := filepath.Split(file) // not cleaned: ".." may follow a link
	dir, err := filepath.EvalSymlinks(cmp.Or(parent, "."))
	if err == nil && !filepath.IsAbs(dir) {
		var here string
		if here, err = os.Getwd(); err == nil {
			here, err = filepath.EvalSymlinks(here)
		}
		dir = filepath.Join(here, dir)
	}
	if err != nil {
		return fail.Usage("%s: its directory: %s", file, fail.FileReason(err))
	}
	same := func(a, b string) bool {
		one, _ := os.Stat(a)
		other, _ := os.Stat(b)
		return os.SameFile(one, other)
	}
	for last := ""; dir != last; last, dir = dir, filepath.Dir(dir) {
		where := ""
		_, noSeries := os.Stat(filepath.Join(dir, hex.EncodeToString(kit.Cluster[:]), kit.Signer.String()))
		switch {
		case noSeries == nil || same(dir, kit.Destination):
			where = "the destination of the backups"
		case same(dir, tree.NodeDir(filepath.Join(ca, ".."), "")):
			where = "the directories of the nodes"
		default:
			continue
		}
		return fail.WithHint(fail.Usage("%s is inside %s", file, where),
			"a kit contains the CA keys: write it to a location outside the nodes and the destination")
	}
	return nil
}

// CheckKitFile reports whether a new kit would replace a file. It refuses to replace anything but a kit, and that
// unless the operator has confirmed it.
func CheckKitFile(file string, confirmed bool) (replaces bool, _ error) {
	if _, err := os.Lstat(file); errors.Is(err, fs.ErrNotExist) {
		return false, nil
	} else if err != nil {
		return false, fail.Usage("%s: %s", file, fail.FileReason(err))
	}
	exists := fail.Exists(file+" already exists", "choose another name, or add --yes to replace it")
	f, info, err := parse.OpenRegular(file)
	if err == nil {
		defer f.Close()
		_, err = backup.CheckKit(f, info.Size())
	}
	if err != nil {
		exists.Message, exists.Hint = exists.Message+" and is not a kit", "choose another name"
	} else if confirmed {
		return true, nil
	}
	return false, exists
}
