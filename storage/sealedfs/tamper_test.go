package sealedfs_test

import (
	"bytes"
	"errors"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/storage/sealedfs"
	"github.com/sealmq/sealmq/test/testkit/crashfs"
)

// fileKind groups the files of a store for the tables below.
func fileKind(name string) string {
	base := path.Base(name)
	switch {
	case strings.HasPrefix(base, "marker."), strings.HasPrefix(base, "MANIFEST"), strings.HasPrefix(base, "OPTIONS"):
		return strings.FieldsFunc(base, func(r rune) bool { return r == '.' || r == '-' })[0]
	}
	return strings.TrimPrefix(path.Ext(base), ".")
}

// inMarks reports whether the byte at an offset of a file is in one of the two marks of frame mode.
func inMarks(name string, at int) bool {
	switch fileKind(name) {
	case "log", "MANIFEST", "OPTIONS":
		return at >= 4096 && at < atrest.FrameStart
	}
	return false
}

// newestLog returns the log that was being written. The others are finished.
func newestLog(files map[string][]byte) string {
	newest := ""
	for name := range files {
		if fileKind(name) == "log" {
			newest = max(newest, name)
		}
	}
	return newest
}

// tampered opens a copy of the store in which edit changed the files.
func tampered(t *testing.T, s *sealedMem, files map[string][]byte, edit func(map[string][]byte)) (int, error) {
	t.Helper()
	changed := maps.Clone(files)
	edit(changed)
	mem := crashfs.NewStoreFS()
	restore(t, mem, changed)
	fs := s.over(mem)
	for name, content := range files {
		// Pebble checks the sizes of tables first, and has its own error for a wrong one. Version 2.1.7 panics if it
		// cannot open a blob file. So these files are also read directly.
		if kind := fileKind(name); (kind == "sst" || kind == "blob") && !bytes.Equal(content, changed[name]) {
			if _, err := read(fs.FS, name); err != nil {
				return 0, err
			}
		}
	}
	n, err := openWhole(fs)
	if diff := difference(changed, snapshot(t, mem, "/")); diff != "" {
		t.Fatalf("opening for reading changed %s", diff)
	}
	if err == nil {
		return n, nil
	}
	// It must also be refused when it is opened for writing, and must not be changed by that. Only damage inside a
	// table may show later.
	opts := pebbleOptions(fs.FS)
	opts.ErrorIfNotExists = true
	db, openErr := pebble.Open("/db", opts)
	if openErr == nil {
		db.Close()
		return n, err
	}
	if diff := difference(changed, snapshot(t, mem, "/")); diff != "" {
		t.Fatalf("refused with %v, but changed %s", openErr, diff)
	}
	return n, err
}

func wantCorruption(t *testing.T, what string, n int, err error) {
	t.Helper()
	switch {
	case err == nil:
		t.Errorf("%s: opened with %d entries", what, n)
	case errors.Is(err, atrest.ErrVersion) && !pebble.IsCorruptionError(err):
	case !pebble.IsCorruptionError(err) || strings.Contains(err.Error(), "WRONG DATA"):
		t.Errorf("%s: %v, want a corruption error", what, err)
	}
}

func TestStoreHasEveryKindOfFile(t *testing.T) {
	s, files := buildStore(t)
	got := map[string]int{}
	for name := range files {
		got[fileKind(name)]++
	}
	for _, want := range []string{"sst", "blob", "log", "MANIFEST", "OPTIONS", "marker"} {
		if got[want] == 0 {
			t.Errorf("the store has no %s: %v", want, got)
		}
	}
	if n, err := openWhole(s); n != 40 || err != nil {
		t.Fatalf("untouched: %d entries, %v", n, err)
	}
}

func TestFlip(t *testing.T) {
	s, files := buildStore(t)
	for name, content := range files {
		step := 1 + len(content)/60
		if testing.Short() {
			step = 1 + len(content)/10
		}
		for at := 0; at < len(content); at += step {
			n, err := tampered(t, s, files, func(files map[string][]byte) {
				changed := bytes.Clone(content)
				changed[at] ^= 1 << (at % 8)
				files[name] = changed
			})
			if inMarks(name, at) {
				// A power cut may spoil one of two marks while it is overwritten. That loses nothing.
				if n != 40 || err != nil {
					t.Errorf("%s flipped at %d of %d: %d entries, %v", name, at, len(content), n, err)
				}
				continue
			}
			wantCorruption(t, name, n, err)
		}
	}
}

func TestTruncate(t *testing.T) {
	s, files := buildStore(t)
	for name, content := range files {
		if name == "/db/LOCK" {
			continue
		}
		for size := 0; size < len(content); size += 1 + len(content)/40 {
			n, err := tampered(t, s, files, func(files map[string][]byte) { files[name] = content[:size] })
			wantCorruption(t, name+" truncated", n, err)
		}
		grown := append(bytes.Clone(content), make([]byte, 100)...)
		n, err := tampered(t, s, files, func(files map[string][]byte) { files[name] = grown })
		if err == nil && n == 40 && (name == newestLog(files) || fileKind(name) == "MANIFEST") {
			continue // preallocation leaves zeros after the end of an unfinished file
		}
		wantCorruption(t, name+" grown", n, err)
	}
}

func TestSwapAndRename(t *testing.T) {
	s, files := buildStore(t)
	names := slices.Sorted(maps.Keys(files))
	for i, a := range names {
		for _, b := range names[:i] {
			if a == "/db/LOCK" || b == "/db/LOCK" {
				continue
			}
			n, err := tampered(t, s, files, func(f map[string][]byte) { f[a], f[b] = files[b], files[a] })
			wantCorruption(t, a+" swapped with "+b, n, err)
			n, err = tampered(t, s, files, func(f map[string][]byte) { f[a] = files[b] })
			wantCorruption(t, a+" replaced by "+b, n, err)
		}
	}
	for _, name := range names {
		renamed := map[string]string{
			"sst": "/db/999999.sst", "blob": "/db/999999.blob", "log": "/db/999999.log",
			"MANIFEST": "/db/MANIFEST-999999", "OPTIONS": "/db/OPTIONS-999999",
			"marker": strings.Replace(name, ".0", ".9", 1),
		}[fileKind(name)]
		if renamed == "" {
			continue
		}
		n, err := tampered(t, s, files, func(f map[string][]byte) { delete(f, name); f[renamed] = files[name] })
		if err == nil || strings.Contains(err.Error(), "WRONG DATA") {
			t.Errorf("%s renamed to %s: %d entries, %v", name, renamed, n, err)
		}
		// Now with the original still there: Pebble may prefer the copy or replay it.
		n, err = tampered(t, s, files, func(f map[string][]byte) { f[renamed] = files[name] })
		if err == nil && n != 40 {
			t.Errorf("%s copied to %s: %d entries", name, renamed, n)
		}
	}
}

func TestDelete(t *testing.T) {
	s, files := buildStore(t)
	for name := range files {
		if name == "/db/LOCK" {
			continue // Pebble creates a new one
		}
		n, err := tampered(t, s, files, func(f map[string][]byte) { delete(f, name) })
		switch kind := fileKind(name); kind {
		case "sst", "blob", "MANIFEST", "marker":
			if err == nil || strings.Contains(err.Error(), "WRONG DATA") {
				t.Errorf("%s deleted: %d entries, %v", name, n, err)
			}
		case "log":
			// Nothing in Pebble's files says that there was a log. Stores that must know keep their log elsewhere.
			if err == nil && n < 31 {
				t.Errorf("%s deleted: %d entries", name, n)
			}
		default: // OPTIONS has no state
			if err != nil || n != 40 {
				t.Errorf("%s deleted: %d entries, %v", name, n, err)
			}
		}
	}
}

// TestWrongKeyTouchesNothing: a store must be refused with the wrong ring, or with another store's id, and every byte
// must stay as it was.
func TestWrongKeyTouchesNothing(t *testing.T) {
	s, files := buildStore(t)
	for name, fs := range map[string]vfs.FS{
		"wrong ring":    sealedfs.New(s.mem, newRing(t), s.store, sealedfs.Options{}),
		"foreign store": sealedfs.New(s.mem, s.ring, atrest.NewStoreID(atrest.StoreBodies), sealedfs.Options{}),
		"no sealing":    s.mem,
	} {
		for _, mustExist := range []bool{true, false} {
			opts := pebbleOptions(fs)
			opts.ErrorIfNotExists = mustExist
			db, err := pebble.Open("/db", opts)
			if err == nil {
				db.Close()
				t.Fatalf("%s: opened", name)
			}
			if name != "no sealing" && !errors.Is(err, atrest.ErrDamaged) {
				t.Errorf("%s: %v", name, err)
			}
			if diff := difference(files, snapshot(t, s.mem, "/")); diff != "" {
				t.Fatalf("%s: refused with %v, but changed %s", name, err, diff)
			}
		}
	}
	if n, err := openWhole(s); n != 40 || err != nil {
		t.Fatalf("the right key afterwards: %d entries, %v", n, err)
	}
}

// TestNothingIsReadable: no value, key or option may be readable in any file.
func TestNothingIsReadable(t *testing.T) {
	s, files := buildStore(t)
	canaries := [][]byte{
		[]byte("mailbox/"), []byte("value 7;"), []byte("[Version]"), []byte("pebble"), []byte("leveldb"),
	}
	for name, content := range files {
		for _, canary := range canaries {
			if bytes.Contains(content, canary) {
				t.Errorf("%s contains %q", name, canary)
			}
		}
	}
	options := 0
	for name := range files {
		if b, err := read(s.FS, name); err == nil && bytes.Contains(b, []byte("[Version]")) {
			options++
		}
	}
	if options == 0 {
		t.Error("the search finds nothing in the plaintext either")
	}
}
