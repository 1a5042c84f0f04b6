package doctor

import (
	"errors"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"

	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/process"
	"github.com/sealmq/sealmq/wire"
)

// Host describes a node based on the files on its host.
type Host struct {
	Config  string // path of the node's configuration file
	Refusal error  // why the node would fail to start
	Advice  string // how to fix Refusal, if known
	Unit    *Unit  // nil if the node has no systemd unit

	// Node and the fields after it are zero if the configuration cannot be read.
	Node, Cluster, Zone string
	Settings            []wire.NodeSetting
	Paths               []string // paths of the node's data, keys and certificates
	Stopped             bool
	Late                []error // one error for each listen address that the host does not have
}

// ReadCertificates adds the certificates in the given files. It ignores unreadable files, which other checks report.
func (f *Facts) ReadCertificates(paths ...string) {
	for _, path := range paths {
		all, _ := pki.LivesIn(path)
		if len(all) == 2 && !all[0].Authority && !all[1].Authority {
			// A person's certificate comes before that of its issuer. It lasts hours, and nobody renews it.
			all = all[1:]
		}
		f.Certificates[path] = all
	}
}

// ForeignFiles describes the files in a directory that are not owned by the user who needs them.
type ForeignFiles struct {
	Dir, User    string
	Count        int
	First, Owner string // the path and owner of the first such file
}

// ReadOwners looks for files in dir that are not owned by the named user. If that user does not exist, the expected
// owner is the first owner other than root among dir and the other paths.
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
			found.Count++
			if found.First == "" {
				found.First, found.Owner = path, userName(owner)
			}
		}
		return nil
	})
	f.noteFailure(dir, err)
	if found.Count > 0 {
		f.Foreign = append(f.Foreign, found)
	}
}

// userID returns the ID of a user, given by name or number. For an unknown user, it returns the first owner of the
// paths that is not root, or else 0.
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

// userName returns the name of a user, or the ID as text if it has none.
func userName(uid int) string {
	if u, err := user.LookupId(strconv.Itoa(uid)); err == nil {
		return u.Username
	}
	return strconv.Itoa(uid)
}
