package main

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

const sumsFile = "SHA256SUMS"

// files are contents by path. They have no times, owners or modes, which differ from one checkout to the next.
type files map[string][]byte

func (f files) names() []string { return slices.Sorted(maps.Keys(f)) }

func modeOf(name string) fs.FileMode {
	if slices.Contains(programs, strings.TrimSuffix(name, ".exe")) || strings.HasSuffix(name, ".sh") {
		return 0o755
	}
	return 0o644
}

func (f files) read(dir string, names ...string) (err error) {
	for _, name := range names {
		if f[name], err = os.ReadFile(filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	return nil
}

func (f files) write(dir string, date time.Time) error {
	for name, b := range f {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, b, 0o600),
			os.Chmod(path, modeOf(name)), os.Chtimes(path, date, date)); err != nil {
			return err
		}
	}
	return nil
}

// sums returns what sha256sum prints.
func (f files) sums() (b []byte) {
	for _, name := range f.names() {
		b = fmt.Appendf(b, "%x  %s\n", sha256.Sum256(f[name]), name)
	}
	return b
}

func (f files) tarGz(date time.Time) ([]byte, error) {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, name := range f.names() {
		h := &tar.Header{Name: "sealmq/" + name, Size: int64(len(f[name])), Mode: int64(modeOf(name)), ModTime: date}
		if err := w.WriteHeader(h); err != nil {
			return nil, err
		}
		if _, err := w.Write(f[name]); err != nil {
			return nil, err
		}
	}
	err := w.Close()
	return gzipped(b.Bytes()), err
}

func (f files) zip(date time.Time) ([]byte, error) {
	var b bytes.Buffer
	w := zip.NewWriter(&b)
	for _, name := range f.names() {
		h := &zip.FileHeader{Name: "sealmq/" + name, Method: zip.Deflate, Modified: date.UTC()}
		h.SetMode(modeOf(name))
		file, err := w.CreateHeader(h)
		if err != nil {
			return nil, err
		}
		if _, err := file.Write(f[name]); err != nil {
			return nil, err
		}
	}
	err := w.Close()
	return b.Bytes(), err
}

func gzipped(plain []byte) []byte {
	var b bytes.Buffer // never fails
	w := gzip.NewWriter(&b)
	w.Write(plain)
	w.Close()
	return b.Bytes()
}
