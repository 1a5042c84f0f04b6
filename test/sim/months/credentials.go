package months

import (
	"path/filepath"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/manage/local"
	services "github.com/sealmq/sealmq/manage/service"
	"github.com/sealmq/sealmq/test/sim/lifetimes"
)

// A file is one version of the credentials of a service. It has no pins.
type file struct {
	text        []byte
	key         *lifetimes.Key
	written     time.Time
	orgReplaced bool // it names the organisation's second key
}

// usesFiles reports whether the services run as the manual recommends, with enforced names and credentials files that
// have no state directory. Otherwise they have identity directories.
func (r *run) usesFiles() bool { return !r.world.Unenforced && r.world.Seed%12 != 10 }

// packFile returns the present credentials of a service.
func (r *run) packFile(s *service) *file {
	cluster, err := client.LoadContext(local.ContextFile(r.world.Dir))
	if err != nil {
		panic(err) // The disk of the identities never fails.
	}
	parts, err := services.Pack(cluster, s.Dir)
	r.must("pack the credentials of "+s.Name, err)
	for _, name := range credentials.PinParts {
		delete(parts, name)
	}
	return &file{text: parts.Marshal(), key: s.key, written: time.Now(), orgReplaced: r.orgReplaced}
}

// deployFile writes a file to the directory of a host, and returns the options that load it.
func (r *run) deployFile(s *service, f *file, dir string) client.Options {
	path := filepath.Join(dir, s.Name+".creds")
	r.must("create "+dir, durable.MakeDir(dir))
	r.must("write "+path, durable.Replace(path, f.text))
	return s.OnHost(client.FromContext(path))
}

// isRecent reports whether the certificate in a file is certainly valid, even if it is no longer renewed.
func (f *file) isRecent() bool { return f != nil && time.Since(f.written) < 30*day }

// rollBack sends from a host that has the file from before the last new key of a service.
func (r *run) rollBack() {
	for _, s := range r.senders {
		if s.earlier.isRecent() {
			r.sendAndOpen(s, pick(r, r.mailboxes...), host{file: s.earlier})
		}
	}
}
