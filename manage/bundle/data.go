package bundle

import (
	"archive/tar"
	"bufio"
	"bytes"
	"cmp"
	"compress/gzip"
	"errors"
	"io"
	"path/filepath"

	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/internal/sys/textfile"
)

// The first node of a restored cluster also needs its data directory. That can be as large as the backup, so it follows
// the text of the bundle as a stream.

// maxBundleBytes limits the text of a bundle.
const maxBundleBytes = 1 << 20

// WriteWithData writes the bundle, the root key in a file, and the data directory that this key opens.
func (b Bundle) WriteWithData(w io.Writer, dataDir, keyFile string) (err error) {
	b.Version = dataBundleVersion
	if b.RestoreKey, err = files.ReadFile(keyFile); err != nil {
		return err
	}
	defer clear(b.RestoreKey)
	if _, err := w.Write(b.Marshal()); err != nil {
		return err
	}
	buffer := bufio.NewWriter(w)
	packed, _ := gzip.NewWriterLevel(buffer, gzip.BestSpeed) // The level is valid.
	archive := tar.NewWriter(packed)
	if err := archive.AddFS(files.DirFS(dataDir)); err != nil {
		return err
	}
	return cmp.Or(archive.Close(), packed.Close(), buffer.Flush())
}

// Read is like [Parse] for a stream. If data follows, it leaves that for [Bundle.UnpackData].
func Read(r io.Reader) (*Bundle, error) {
	r = textfile.NewReader(r) // Data passes unchanged, because no byte order mark precedes a bundle that has any.
	text, err := io.ReadAll(io.LimitReader(r, maxBundleBytes))
	if err != nil {
		return nil, err
	}
	b, err := Parse(text)
	if err == nil && b.HasData() {
		_, rest, _ := bytes.Cut(text, []byte(bundleEnd+"\n"))
		b.data = io.MultiReader(bytes.NewReader(rest), r)
	}
	return b, err
}

// HasData reports whether a data directory follows the bundle.
func (b *Bundle) HasData() bool { return b.Version == dataBundleVersion }

// SkipData reads the rest of the data, so that the program which sends it does not fail.
func (b *Bundle) SkipData() error {
	_, err := io.Copy(io.Discard, b.data)
	return err
}

// ErrData is the error for data that [Bundle.WriteWithData] has not written like that.
var ErrData = errors.New("the data after the bundle is damaged or cut off")

// UnpackData writes the data into a new directory. The files get the owner of its parent.
func (b *Bundle) UnpackData(dir string) error {
	packed, err := gzip.NewReader(b.data)
	if err != nil {
		return ErrData
	}
	if err := durable.MakeDir(dir); err != nil {
		return err
	}
	archive := tar.NewReader(packed)
	for {
		entry, err := archive.Next()
		switch {
		case err == io.EOF:
			_, err := io.Copy(io.Discard, dataReader{packed}) // The checksum comes last.
			return err
		case err != nil || !filepath.IsLocal(entry.Name):
			return ErrData
		case entry.Typeflag == tar.TypeDir:
			err = durable.MakeDir(filepath.Join(dir, entry.Name))
		case entry.Typeflag == tar.TypeReg:
			err = durable.ReplaceFrom(filepath.Join(dir, entry.Name), dataReader{archive})
		default:
			return ErrData
		}
		if err != nil {
			return err
		}
	}
}

// dataReader turns read errors into [ErrData], so that a damaged stream can be told from a failing disk.
type dataReader struct{ io.Reader }

func (r dataReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if err != nil && err != io.EOF {
		err = ErrData
	}
	return n, err
}
