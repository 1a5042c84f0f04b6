package bundle

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/tree"
)

func packEntry(entry tar.Header) []byte {
	var b bytes.Buffer
	packed := gzip.NewWriter(&b)
	archive := tar.NewWriter(packed)
	archive.WriteHeader(&entry)
	archive.Write(make([]byte, entry.Size))
	archive.Close()
	packed.Close()
	return b.Bytes()
}

func TestBundleDataIsWholeAndStaysInItsDirectory(t *testing.T) {
	whole := packEntry(tar.Header{Name: "NODE", Size: 100_000})
	changed := bytes.Clone(whole)
	changed[len(changed)-6]++
	for name, data := range map[string][]byte{
		"whole": whole, "missing": nil, "half": whole[:len(whole)*3/4], "changed": changed,
		"outside": packEntry(tar.Header{Name: "../NODE"}),
		"link":    packEntry(tar.Header{Name: "up", Typeflag: tar.TypeSymlink, Linkname: ".."}),
	} {
		parent := t.TempDir()
		err := (&Bundle{data: bytes.NewReader(data)}).UnpackData(filepath.Join(parent, "data"))
		want := ErrData
		if name == "whole" {
			want = nil
		}
		if entries, _ := os.ReadDir(parent); !errors.Is(err, want) || len(entries) > 1 {
			t.Errorf("%s: %v, with the files %v", name, err, entries)
		}
	}
}

func TestBundleCannotAddSettingsToTheUnit(t *testing.T) {
	c, err := local.Provision(local.Options{Dir: t.TempDir(), Nodes: 1, Unformatted: true})
	if err != nil {
		t.Fatal(err)
	}
	b, err := PackNode(tree.CADir(c.Dir), c.Nodes[0].Dir)
	if err != nil {
		t.Fatal(err)
	}
	for allow, valid := range map[string]bool{"any": true, "any\nUser=root": false, "::1%\nUser=root": false} {
		b.Allow = []string{allow}
		if _, err := Parse(b.Marshal()); (err == nil) != valid {
			t.Errorf("%q: %v", allow, err)
		}
	}
}
