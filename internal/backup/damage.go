package backup

import (
	"context"
	"fmt"
	"slices"
	"strings"
)

// Damage is what a cluster has to know to repair its backups.
type Damage struct {
	Backup uint64   // the newest backup that was found to need one of the files
	Whole  uint64   // the newest backup, if it needs none of them; else 0
	Names  []string // of damaged and missing files, below the signer's directory; those of the ledger first
}

// InLedger reports whether a name in a [Damage] stands for entries of the ledger.
func InLedger(name string) bool { return strings.HasPrefix(name, ledgerDir) }

// IsObject reports whether a name in a [Damage] is that of an object, and not of a list or of the ledger.
func IsObject(name string) bool {
	_, ok := runOf(name)
	return ok
}

// MissingBackup is the damage of a destination that has lost the list of a backup.
func MissingBackup(number uint64) Damage {
	return Damage{Backup: number, Names: []string{fmt.Sprintf("%s%010d", listDir, number)}}
}

// Damage returns what faults say about the backups of this signer. backup is the newest one that has any of them.
// Files that could not be read are no damage.
func (s *Series) Damage(ctx context.Context, backup uint64, faults []*Fault) Damage {
	var ledger, others []string
	for _, f := range faults {
		switch name, own := strings.CutPrefix(f.Name, s.prefix); {
		case !own || !spoilt(f):
		case !InLedger(name):
			others, backup = append(others, name), max(backup, numberOf(listDir, name))
		case len(ledger) < strayReads: // the cluster reads the whole ledger anyway
			ledger = append(ledger, name)
		}
	}
	slices.Sort(others)
	others = slices.Compact(others)
	d := Damage{Backup: backup, Names: append(ledger, others...)}
	if len(ledger) > 0 || len(others) == 0 || s.list(ctx) != nil {
		return d
	}
	newest, err := s.newest(ctx)
	if err == nil && newest.Number > backup && !slices.ContainsFunc(newest.Objects, func(o Object) bool {
		_, damaged := slices.BinarySearch(others, o.name())
		return damaged
	}) {
		d.Whole = newest.Number
	}
	return d
}
