package sealedfs

import "strings"

// kind says what a file is for. It follows from the file's base name.
type kind byte

const (
	kindWhole    kind = iota // written once and then closed: OPTIONS, and all other files
	kindTable                // .sst, .blob
	kindManifest             // appended to while the store is open; synced before a marker names it
	kindLog                  // appended to
	kindMarker
	kindLock
)

// kindOf returns the kind of a Pebble file from its base name.
func kindOf(base string) kind {
	switch {
	case base == "LOCK":
		return kindLock
	case strings.HasPrefix(base, "marker."):
		return kindMarker
	case strings.HasSuffix(base, ".sst"), strings.HasSuffix(base, ".blob"):
		return kindTable
	case strings.HasSuffix(base, ".log"):
		return kindLog
	case strings.HasPrefix(base, "MANIFEST-"), strings.HasPrefix(base, "REMOTE-OBJ-CATALOG-"):
		return kindManifest
	}
	return kindWhole
}

// boundName returns the name that a file is sealed under. It is the base name, but a temporary file is sealed under the
// name that Pebble will rename it to, so that the rename stays one atomic step.
func boundName(base string) string {
	rest, ok := strings.CutPrefix(base, "temporary.")
	if !ok {
		return base
	}
	number, ok := strings.CutSuffix(rest, ".dbtmp")
	if !ok {
		return base
	}
	return "OPTIONS-" + number
}

// temporaryName returns the name under which a log or marker is created, before it is renamed to its own. For all files
// that our stores have, this is the name of a temporary file, because Pebble removes those when it opens a store after
// a crash. The number in it is one that Pebble gave to no other file: the log's own, or that of the manifest that the
// marker names.
func temporaryName(base string) string {
	number := base[len(strings.TrimRight(base, "0123456789")):]
	switch {
	case strings.HasPrefix(base, "marker.manifest."):
	case strings.HasPrefix(base, "marker."):
		number = "000000" // the marker of the format version: there is only one
	default:
		number = strings.TrimSuffix(base, ".log")
		if strings.Trim(number, "0123456789") != "" {
			return "sealing." + base // a log that failed over to another directory: several share a number
		}
	}
	return "temporary." + number + ".dbtmp"
}
