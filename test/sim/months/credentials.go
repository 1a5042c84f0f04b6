package months

import (
	"path/filepath"
	"slices"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/credentials"
	services "github.com/sealmq/sealmq/manage/service"
	"github.com/sealmq/sealmq/test/sim/lifetimes"
)

// A file is one version of the credentials of a service. It has no pins.
type file struct {
	text        []byte
	key         *lifetimes.Key
	next        *lifetimes.Key // the key of a prepared rekey
	written     time.Time
	orgReplaced bool // it names the organisation's second key
}

// hasKeyOf reports whether the file has the present key of a service.
func (f *file) hasKeyOf(s *service) bool { return f.key == s.key || f.next == s.key }

// packFile returns the present credentials of a service.
func (r *run) packFile(s *service) *file {
	text, err := s.Pack()
	r.must("pack a file", err)
	return &file{text: text, key: s.key, next: s.next, written: time.Now(), orgReplaced: r.orgReplaced}
}

// deployFile writes a file to the directory of a host, and returns the options that load it.
func (r *run) deployFile(s *service, f *file, dir string) client.Options {
	o, err := s.DeployTo(dir, f.text)
	r.must("deploy a file", err)
	return o
}

// isRecent reports whether the certificate in a file is certainly valid, even if it is no longer renewed.
func (f *file) isRecent() bool { return f != nil && time.Since(f.written) < 30*day }

// changeCopy runs a command on a copy of a file, which the options load. It returns the resulting parts.
func (r *run) changeCopy(s *service, of *file, command func(*services.File, client.Options) error,
) (credentials.Files, error) {
	dir := r.newHostDir()
	o := r.deployFile(s, of, dir)
	f, err := services.Open(filepath.Join(dir, s.Name+".creds"))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	err = command(f, o)
	return f.Parts, err
}

// changeFile runs a command on the present file of a service. It reports whether the schedule goes on.
func (r *run) changeFile(s *service, what string, command func(*services.File, client.Options) error) bool {
	what += " " + s.Name
	r.world.Logf("%s", what)
	parts, err := r.changeCopy(s, r.packFile(s), command)
	return r.must(what, err) && r.must("unpack a file", s.Unpack(parts))
}

// updateFile is "sealmq service update" on the CA machine.
func (r *run) updateFile(s *service, newKey bool) {
	r.changeFile(s, "update the file of", func(f *services.File, _ client.Options) error {
		return services.Update{File: f}.FromCA(r.ctx, r.caDir(), r.world.Admin(), newKey)
	})
}

// rollBack uses the files from before the last new key of each service.
func (r *run) rollBack() {
	for _, s := range r.senders {
		if s.stolen != nil {
			r.checkStolenFile(s)
		}
		if s.earlier.isRecent() {
			r.useEarlierFile(s)
		}
	}
}

// useEarlierFile gives the earlier file to a running program, which must keep the keys that it has, and to a new one.
func (r *run) useEarlierFile(s *service) {
	r.world.Logf("roll back the file of %s", s.Name)
	if p := s.program; p != nil && p.reloads() && p.file.key == s.key {
		r.deployFile(s, s.earlier, p.dir)
	}
	b, h := pick(r, r.mailboxes...), host{file: s.earlier}
	r.sendAndOpen(s, b, h)
	if b.owner == s && slices.Contains(r.attended(), b) {
		r.receiveFrom(b, h, r.settleAtRandom)
	}
}
