package backup

import (
	"bytes"
	"cmp"
	"iter"
	"maps"
	"slices"
	"strings"
)

// fileSet holds the names and sizes of files below the prefix of a series. A series can have millions of objects, so it
// keeps each of those in 24 bytes instead of its name. The zero value is an empty set.
type fileSet struct {
	objects map[folder][]packedObject // each sorted, and never empty
	others  map[string]int64          // manifests, parts, the ledger, markers, and files that SealMQ has not written
	count   int
}

// folder is a directory of a run.
type folder struct {
	run     ID
	secrets bool
}

// packedObject is an object in a folder.
type packedObject struct {
	id       ID
	sizeLow  uint32
	sizeHigh uint16 // No store takes a file of 256 TiB.
	kind     Kind
	marked   bool
}

// find returns the folder of an object, and the position that the object has or would have there.
func (f *fileSet) find(o *Object) (in folder, at int, found bool) {
	in = folder{o.Run, o.Kind == KindSecrets}
	kind, id := o.Kind, o.ID
	at, found = slices.BinarySearchFunc(f.objects[in], id, func(p packedObject, id ID) int {
		return cmp.Or(cmp.Compare(p.kind, kind), bytes.Compare(p.id[:], id[:]))
	})
	return in, at, found
}

// add adds a file, or changes its size.
func (f *fileSet) add(name string, size int64) {
	if f.objects == nil {
		f.objects, f.others = map[folder][]packedObject{}, map[string]int64{}
	}
	o, isObject := objectNamed(name)
	if !isObject {
		if _, found := f.others[name]; !found {
			f.count++
		}
		f.others[strings.Clone(name)] = size // The name may be the end of a much longer one.
		return
	}
	in, at, found := f.find(&o)
	all := f.objects[in]
	packed := packedObject{id: o.ID, sizeLow: uint32(size), sizeHigh: uint16(size >> 32), kind: o.Kind}
	if found {
		all[at].sizeLow, all[at].sizeHigh = packed.sizeLow, packed.sizeHigh
		return
	}
	if n := len(all); n == cap(all) { // Doubling the capacity would waste up to half of the memory.
		all = append(make([]packedObject, 0, n+n/4+1), all...)
	}
	f.objects[in] = slices.Insert(all, at, packed)
	f.count++
}

func (f *fileSet) remove(name string) {
	o, isObject := objectNamed(name)
	if _, found := f.others[name]; found {
		delete(f.others, name)
		f.count--
	} else if in, at, found := f.find(&o); isObject && found {
		if f.objects[in] = slices.Delete(f.objects[in], at, at+1); len(f.objects[in]) == 0 {
			delete(f.objects, in)
		}
		f.count--
	}
}

// get returns the size of a file, and whether the set has it.
func (f *fileSet) get(name string) (size int64, found bool) {
	if o, isObject := objectNamed(name); isObject {
		return f.getObject(&o)
	}
	size, found = f.others[name]
	return size, found
}

// getObject is get with the name of an object.
func (f *fileSet) getObject(o *Object) (size int64, found bool) {
	in, at, found := f.find(o)
	if !found {
		return 0, false
	}
	p := &f.objects[in][at]
	return int64(p.sizeHigh)<<32 | int64(p.sizeLow), true
}

func (f *fileSet) has(name string) bool {
	_, found := f.get(name)
	return found
}

func (f *fileSet) hasObject(o *Object) bool {
	_, _, found := f.find(o)
	return found
}

// size returns the size of a file, or 0 if the set lacks it.
func (f *fileSet) size(name string) int64 {
	size, _ := f.get(name)
	return size
}

// mark marks those of some objects that the set has.
func (f *fileSet) mark(objects []Object) {
	for i := range objects {
		if in, at, found := f.find(&objects[i]); found {
			f.objects[in][at].marked = true
		}
	}
}

func (f *fileSet) clearMarks() {
	for _, all := range f.objects {
		for i := range all {
			all[i].marked = false
		}
	}
}

// names yields the names that begin with a prefix, in no particular order.
func (f *fileSet) names(prefix string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for name := range f.others {
			if strings.HasPrefix(name, prefix) && !yield(name) {
				return
			}
		}
		reaches := func(dir string) bool { return strings.HasPrefix(dir, prefix) || strings.HasPrefix(prefix, dir) }
		inRuns, inSecrets := reaches(runDir), reaches(secretsDir)
		for in, all := range f.objects {
			if in.secrets && !inSecrets || !in.secrets && !inRuns {
				continue
			}
			for _, p := range all {
				if name := in.nameOf(p); strings.HasPrefix(name, prefix) && !yield(name) {
					return
				}
			}
		}
	}
}

// otherNames returns the names that are not those of objects, in order.
func (f *fileSet) otherNames() []string { return slices.Sorted(maps.Keys(f.others)) }

func (in folder) nameOf(p packedObject) string {
	return (&Object{Kind: p.kind, Run: in.run, ID: p.id}).name()
}

// runs returns the runs that have files.
func (f *fileSet) runs() map[ID]bool {
	runs := map[ID]bool{}
	for in := range f.objects {
		runs[in.run] = true
	}
	for name := range f.others {
		if run, ok := runOf(name); ok {
			runs[run] = true
		}
	}
	return runs
}

// unmarked yields the files of the wanted runs that have no mark, the oldest run first. The caller may remove files
// that it has been given.
func (f *fileSet) unmarked(wanted func(run ID) bool) iter.Seq[string] {
	return func(yield func(string) bool) {
		others := map[ID][]string{}
		for name := range f.others {
			if run, ok := runOf(name); ok {
				others[run] = append(others[run], name)
			}
		}
		for _, run := range slices.SortedFunc(maps.Keys(f.runs()), ID.compare) {
			if !wanted(run) {
				continue
			}
			names := others[run]
			for _, in := range []folder{{run, false}, {run, true}} {
				for _, p := range f.objects[in] {
					if !p.marked {
						names = append(names, in.nameOf(p))
					}
				}
			}
			slices.Sort(names)
			for _, name := range names {
				if !yield(name) {
					return
				}
			}
		}
	}
}
