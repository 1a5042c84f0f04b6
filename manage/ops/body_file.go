package ops

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/sys/durable"
)

// SaveBody durably writes the body of a message to the file SEQ-ID in dir, and returns its path. Nodes choose the
// number and senders the ID, so another message may have had that name. A file with other contents therefore stays, and
// the new one gets a hash of its contents as a suffix.
func SaveBody(dir string, seq uint64, id client.MessageID, body io.Reader) (path string, err error) {
	path = filepath.Join(dir, fmt.Sprintf("%d-%s", seq, id))
	existing, err := hashFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return path, durable.ReplaceFrom(path, body)
	} else if err != nil {
		return "", err
	}
	hash, temporary := sha256.New(), filepath.Join(dir, "."+filepath.Base(path)+"."+rand.Text())
	if err := durable.ReplaceFrom(temporary, io.TeeReader(body, hash)); err != nil {
		return "", err
	}
	defer os.Remove(temporary) // It is left only if the rename fails.
	if sum := hash.Sum(nil); !bytes.Equal(sum, existing) {
		path = fmt.Sprintf("%s-%x", path, sum[:16])
	}
	return path, durable.Rename(temporary, path)
}

// hashFile returns the SHA-256 of a file's content.
func hashFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	hash := sha256.New()
	_, err = io.Copy(hash, f)
	return hash.Sum(nil), err
}
