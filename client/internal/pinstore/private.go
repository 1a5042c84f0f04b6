package pinstore

import "github.com/sealmq/sealmq/client/internal/store"

// OpenPrivate is like Open for files that only this process uses. It reads them once. From then on the pins in memory
// count, and the files are a copy for the next process.
func (p *Store) OpenPrivate(path string) error {
	err := p.Open(path)
	p.private = true
	return err
}

// copyChange writes a change of private pins to their files. If that fails, Sync tries again.
func (p *Store) copyChange(w *pinWrite) {
	w.whole = w.whole || !p.isCopyIntact()
	p.copyLags = p.writeChange(w) != nil
}

// repairCopy writes the files of private pins again if they are missing or lack a change.
func (p *Store) repairCopy() error {
	if p.isCopyIntact() {
		return nil
	}
	err := p.replaceFiles(p.all)
	p.copyLags = err != nil
	return err
}

func (p *Store) isCopyIntact() bool {
	toml, seen, _, err := p.statFiles()
	return err == nil && !p.copyLags && store.Same(toml, p.toml) && store.Same(seen, p.seen)
}
