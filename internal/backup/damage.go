package backup

import (
	"context"
	"fmt"
	"slices"
	"strings"
)

// Damage is the information that a cluster needs to repair its backups.
type Damage struct {
	Backup uint64   // the newest backup known to need one of the files
	Whole  uint64   // the newest backup if it needs none of the files, otherwise 0
	Names  []string // damaged and missing files, relative to the signer's directory; ledger files first
}

// InLedger reports whether a name in a [Damage] refers to ledger entries.
func InLedger(name string) bool { return strings.HasPrefix(name, ledgerDir) }

// IsObject reports whether a name in a [Damage] refers to an object, as opposed to a manifest or the ledger.
func IsObject(name string) bool {
	_, ok := runOf(name)
	return ok
}

// MissingBackup returns the damage of a destination that has lost the manifest of a backup.
func MissingBackup(number uint64) Damage {
	return Damage{Backup: number, Names: []string{fmt.Sprintf("%s%010d", listDir, number)}}
}

// Damage summarizes the faults that affect this signer's backups. backup is the newest backup with any of the faults.
// Files that could not be read do not count as damage.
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
	if len(ledger) > 0 || len(others) == 0 || s.listAgain(ctx) != nil {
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
