package months

import (
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/test/sim/lifetimes"
)

// A file is one version of the credentials of a service. It has no pins.
type file struct {
	text        []byte
	key         *lifetimes.Key
	written     time.Time
	orgReplaced bool // it names the organisation's second key
}

// packFile returns the present credentials of a service.
func (r *run) packFile(s *service) *file {
	text, err := s.Pack()
	r.must("pack a file", err)
	return &file{text: text, key: s.key, written: time.Now(), orgReplaced: r.orgReplaced}
}

// deployFile writes a file to the directory of a host, and returns the options that load it.
func (r *run) deployFile(s *service, f *file, dir string) client.Options {
	o, err := s.DeployTo(dir, f.text)
	r.must("deploy a file", err)
	return o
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
