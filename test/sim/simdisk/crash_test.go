package simdisk_test

import (
	"errors"
	"maps"
	"path"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/sealmq/sealmq/test/sim/simdisk"
)

// wantOutcomes cuts the power many times, and checks that look sees all of the given outcomes and no others.
func wantOutcomes(t *testing.T, d *simdisk.Disk, look func(left *simdisk.Disk) string, want ...string) {
	t.Helper()
	seen, rng := map[string]bool{}, seeded(1)
	for range 1000 {
		seen[look(d.PowerCut(rng, 50))] = true
	}
	slices.Sort(want)
	if got := slices.Sorted(maps.Keys(seen)); !slices.Equal(got, want) {
		t.Errorf("got the outcomes %q, want %q", got, want)
	}
}

func sectors(letters string) (text string) {
	for _, letter := range letters {
		text += strings.Repeat(string(letter), 512)
	}
	return text
}

// letters returns a letter for each sector of /f: its repeated byte, 0 for zeros, or ? if its bytes differ.
func letters(d *simdisk.Disk) (letters string) {
	for sector := range slices.Chunk([]byte(read(d, "/f")), 512) {
		if string(sector) != sectors(string(sector[:1])) {
			sector[0] = '?'
		}
		letters += string(max(sector[0], '0'))
	}
	return letters
}

func TestPowerCutsOfContents(t *testing.T) {
	for _, test := range []struct {
		name, synced string
		steps        []any // pairs of letters and the sector at which they are written, or a new size in sectors
		want         []string
	}{
		{"an overwrite is torn", "aa", []any{"bb", 0}, []string{"aa", "ab", "ba", "bb"}},
		{"a sector has any of its versions", "a", []any{"b", 0, "c", 0}, []string{"a", "b", "c"}},
		{"pages are reordered", "aaaaaaaaa", []any{"b", 7, "c", 8},
			[]string{"aaaaaaaaa", "aaaaaaaba", "aaaaaaaac", "aaaaaaabc"}},
		{"an append leaves gaps", "a", []any{"b", 1, "c", 2}, []string{"a", "ab", "abc", "a0c", "ab0", "a00"}},
		{"a truncation is lost", "aa", []any{1}, []string{"a", "aa"}},
		{"an extension is lost", "a", []any{2}, []string{"a", "a0"}},
		{"a lost truncation hides later writes", "aa", []any{0, "b", 0}, []string{"aa", "", "0", "b"}},
		{"a lost truncation does not hide overwrites", "aa", []any{1, "b", 0}, []string{"aa", "ba", "a", "b"}},
	} {
		t.Run(test.name, func(t *testing.T) {
			d := simdisk.New()
			check(t, d.Put("/f", []byte(sectors(test.synced)), 0o600))
			f := open(t, d, "/f")
			for steps := test.steps; len(steps) > 0; steps = steps[1:] {
				if text, isWrite := steps[0].(string); isWrite {
					steps = steps[1:]
					check(t, writeAt(f, sectors(text), 512*int64(steps[0].(int))))
				} else {
					check(t, f.Truncate(512*int64(steps[0].(int))))
				}
			}
			wantOutcomes(t, d, letters, test.want...)
			if got := letters(d.PowerCut(nil, 0)); got != test.synced {
				t.Errorf("a cut that keeps nothing leaves %q", got)
			}
			check(t, f.Sync())
			wantOutcomes(t, d, letters, letters(d))
		})
	}
}

// names lists the paths on a disk, with the contents of files.
func names(d *simdisk.Disk) string {
	var all []string
	var list func(dir string)
	list = func(dir string) {
		entries, _ := d.ReadDir(dir)
		for _, e := range entries {
			if name := path.Join(dir, e.Name()); e.IsDir() {
				all = append(all, name)
				list(name)
			} else {
				all = append(all, name+"="+read(d, name))
			}
		}
	}
	list(".")
	return strings.Join(all, " ")
}

func TestPowerCutsOfNames(t *testing.T) {
	// Each test starts with the durable file a=1. The command "create" syncs the new file, which contains 2.
	for _, test := range []struct {
		name, commands string
		want           []string
	}{
		{"syncing a file does not sync its name", "create b", []string{"a=1", "a=1 b=2"}},
		{"syncing a directory keeps its names", "create b; remove a; sync .", []string{"b=2"}},
		{"creations are reordered", "create b; link a c",
			[]string{"a=1", "a=1 b=2", "a=1 c=1", "a=1 b=2 c=1"}},
		{"a rename is atomic", "create b; rename b a", []string{"a=1", "a=1 b=2", "a=2"}},
		{"changes to a name stay in order", "rename a b; create a", []string{"a=1", "b=1", "a=2 b=1"}},
		{"a removal follows earlier changes", "create b; remove a", []string{"a=1", "a=1 b=2", "b=2"}},
		{"a creation overtakes a removal", "remove a; create b", []string{"", "a=1", "a=1 b=2", "b=2"}},
		{"syncing a directory does not sync its name", "mkdir d; create d/b; sync d",
			[]string{"a=1", "a=1 d d/b=2"}},
		{"syncing a directory does not sync its children", "mkdir d; create d/b; sync .",
			[]string{"a=1 d", "a=1 d d/b=2"}},
		{"a moved file is never lost", "mkdir d; rename a d/a", []string{"a=1", "a=1 d", "d d/a=1"}},
		{"syncing a move syncs what it needs", "mkdir d; rename a d/a; sync d", []string{"d d/a=1"}},
		{"a directory is removed after its files", "mkdir d; create d/b; sync d; sync .; remove d/b; remove d",
			[]string{"a=1 d d/b=2", "a=1 d", "a=1"}},
	} {
		t.Run(test.name, func(t *testing.T) {
			d := simdisk.New()
			check(t, d.Put("a", []byte("1"), 0o600))
			for command := range strings.SplitSeq(test.commands, "; ") {
				switch words := strings.Fields(command); words[0] {
				case "create":
					check(t, d.WriteFile(words[1], []byte("2"), 0o600), sync(d, words[1]))
				case "mkdir":
					check(t, d.Mkdir(words[1], 0o700))
				case "remove":
					check(t, d.Remove(words[1]))
				case "rename":
					check(t, d.Rename(words[1], words[2]))
				case "link":
					check(t, d.Link(words[1], words[2]))
				case "sync":
					check(t, sync(d, words[1]))
				}
			}
			wantOutcomes(t, d, names, test.want...)
		})
	}
}

// A file that is renamed into place without a sync can be empty after a power cut.
func TestRenameDoesNotSyncContents(t *testing.T) {
	d := simdisk.New()
	check(t, d.Put("a", []byte("1"), 0o600), d.WriteFile("b", []byte("2"), 0o600), d.Rename("b", "a"), sync(d, "."))
	wantOutcomes(t, d, names, "a=", "a=\x00", "a=2")
}

func TestHardLinksSurviveAPowerCut(t *testing.T) {
	d := simdisk.New()
	check(t, d.Put("a", []byte("1"), 0o600), d.Link("a", "b"), sync(d, "."))
	left := d.PowerCut(nil, 0)
	check(t, writeAt(open(t, left, "b"), "2", 0), left.Remove("b"))
	if got := names(left); got != "a=2" || left.Used() != 4096 {
		t.Errorf("the disk has %q and uses %d bytes", got, left.Used())
	}
}

func TestCrashKeepsUnsyncedDataUnsynced(t *testing.T) {
	d := simdisk.New()
	check(t, d.Put("a", []byte("1"), 0o600), writeAt(open(t, d, "a"), "2", 0), d.Link("a", "b"))
	d.Load(d.Clone())
	if got := names(d); got != "a=2 b=2" {
		t.Errorf("the next process sees %q", got)
	}
	if got := names(d.PowerCut(nil, 0)); got != "a=1" {
		t.Errorf("a later power cut leaves %q", got)
	}
	check(t, sync(d, "a"), sync(d, "."))
	wantOutcomes(t, d, names, "a=2 b=2")
}

func TestOldProcessCannotReachTheSurvivingDisk(t *testing.T) {
	d := simdisk.New()
	check(t, d.Put("a", []byte("1"), 0o600))
	old := open(t, d, "a")
	check(t, old.Lock(false))
	left := d.PowerCut(nil, 0)
	check(t, writeAt(old, "2", 0), old.Sync(), d.Rename("a", "b"), sync(d, "."))
	d.Load(left)
	for _, err := range []error{writeAt(old, "3", 0), old.Truncate(0), old.Sync(), old.Lock(false)} {
		if !errors.Is(err, simdisk.ErrStale) {
			t.Errorf("a call on an old file returned %v", err)
		}
	}
	if got := names(d); got != "a=1" {
		t.Errorf("the new process sees %q", got)
	}
	next := open(t, d, "a")
	check(t, next.Lock(false), writeAt(next, "4", 0), next.Sync())
	old.Close()
	if err := open(t, d, "a").Lock(false); !errors.Is(err, syscall.EWOULDBLOCK) {
		t.Errorf("taking the lock of the new process: %v", err)
	}
	if got := names(left); got != "a=1" {
		t.Errorf("the loaded copy changed to %q", got)
	}
}
