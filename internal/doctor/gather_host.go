package doctor

import (
	"errors"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"

	"github.com/sealmq/sealmq/internal/durable"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/process"
	"github.com/sealmq/sealmq/wire"
)

// Host is what is known of a node from the files on its host.
type Host struct {
	Config  string // path of its configuration
	Refusal error  // why it would not start
	Advice  string // what helps against that, if it is known
	Unit    *Unit  // nil if there is none

	// These are zero if the configuration cannot be read.
	Node, Cluster, Zone string
	Settings            []wire.NodeSetting
	Paths               []string // of its data, keys and certificates
	Stopped             bool
	Late                []error // addresses to listen on that the host does not have
}

// ReadCertificates adds the certificates in files. Whoever needs a file reports that it cannot be read.
func (f *Facts) ReadCertificates(paths ...string) {
	for _, path := range paths {
		f.Certificates[path], _ = pki.LivesIn(path)
	}
}

// ForeignFiles are the files in a directory that belong to another user than the one who needs them.
type ForeignFiles struct {
	Dir, User    string
	Count        int
	First, Owner string // one of them
}

// ReadOwners looks for files in a directory that do not belong to a user. If there is none of that name, it is the
// owner of the directory or, if that is root, of the first of the other paths that has another owner.
func (f *Facts) ReadOwners(dir, name string, others ...string) {
	uid := userID(name, append([]string{dir}, others...))
	if uid == 0 {
		return // root opens everything
	}
	found := ForeignFiles{Dir: dir, User: userName(uid)}
	// With the separator, a directory that is a link is followed.
	err := filepath.WalkDir(dir+string(filepath.Separator), func(path string, e fs.DirEntry, err error) error {
		var info fs.FileInfo
		if err == nil {
			info, err = e.Info()
		}
		switch {
		case errors.Is(err, fs.ErrNotExist): // a running node deletes files
			return nil
		case err != nil:
			return err
		case durable.IsLostAndFound(e):
			return fs.SkipDir
		}
		// What root shares with a group is mounted there on purpose.
		if owner, _ := process.Owner(info); owner != uid && (owner != 0 || info.Mode()&0o040 == 0) {
			if found.Count++; found.First == "" {
				found.First, found.Owner = path, userName(owner)
			}
		}
		return nil
	})
	if f.failed(dir, err); found.Count > 0 {
		f.Foreign = append(f.Foreign, found)
	}
}

func userID(name string, paths []string) int {
	if u, err := user.Lookup(name); err == nil {
		name = u.Uid
	}
	if uid, err := strconv.Atoi(name); err == nil {
		return uid
	}
	for _, path := range paths {
		if info, err := os.Stat(path); err == nil {
			if uid, _ := process.Owner(info); uid != 0 {
				return uid
			}
		}
	}
	return 0
}

func userName(uid int) string {
	if u, err := user.LookupId(strconv.Itoa(uid)); err == nil {
		return u.Username
	}
	return strconv.Itoa(uid)
}
