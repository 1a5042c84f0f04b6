package testkit

import (
	"archive/tar"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"
)

// Untar extracts the directories and regular files of a .tar.gz file into dir. Files keep their modes and times.
func Untar(t testing.TB, archive, dir string) {
	t.Helper()
	if err := untar(archive, dir); err != nil {
		t.Fatalf("extracting %s: %v", archive, err)
	}
}

func untar(archive, dir string) error {
	f, err := os.Open(archive)
	if err != nil {
		return err
	}
	defer f.Close()
	z, err := gzip.NewReader(f)
	if err != nil {
		return err
	}
	for r := tar.NewReader(z); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		if err := extract(h, r, dir); err != nil {
			return err
		}
	}
}

func extract(h *tar.Header, r io.Reader, dir string) error {
	path, mode := filepath.Join(dir, h.Name), h.FileInfo().Mode()
	switch {
	case !filepath.IsLocal(h.Name) || h.Typeflag != tar.TypeDir && h.Typeflag != tar.TypeReg:
		return fmt.Errorf("%s is not a directory or regular file inside the archive", h.Name)
	case mode.IsDir():
		return os.MkdirAll(path, mode.Perm())
	}
	content, err := io.ReadAll(r)
	return errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, content, mode.Perm()),
		os.Chtimes(path, h.ModTime, h.ModTime))
}
