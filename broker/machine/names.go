package machine

import (
	"github.com/sealmq/sealmq/internal/codec"
	"github.com/sealmq/sealmq/storage"
)

// names keeps the name and the hash of each principal that commands name, so that a command allocates and hashes
// nothing.
type names struct {
	last  hashedName // commands of one principal come in runs
	known map[string]hashedName
}

type hashedName struct {
	name string
	hash [16]byte
}

// maxNames bounds the table. A full table is emptied: active principals are soon back in it.
const maxNames = 16_384

// read reads a name. n may be nil.
func (n *names) read(r *codec.Reader) string {
	b := r.Bytes8()
	if n == nil {
		return string(b)
	}
	if string(b) != n.last.name {
		var ok bool
		n.last, ok = n.known[string(b)]
		if !ok {
			n.add(string(b))
		}
	}
	return n.last.name
}

// hash returns the hash that stands for a principal in rows.
func (n *names) hash(name string) [16]byte {
	if name != n.last.name || name == "" {
		var ok bool
		n.last, ok = n.known[name]
		if !ok {
			n.add(name)
		}
	}
	return n.last.hash
}

func (n *names) add(name string) {
	if n.known == nil || len(n.known) >= maxNames {
		n.known = map[string]hashedName{}
	}
	n.last = hashedName{name, storage.Hash16(name)}
	n.known[name] = n.last
}
