package push

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/sys/beat"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/throttle"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/parse"
)

const (
	// Standard Webhooks defines the prefix and the lengths of a secret.
	secretPrefix   = "whsec_"
	minSecretBytes = 24
	maxSecretBytes = 64
	newSecretBytes = 32

	rereadEvery = 5 * time.Second
)

// A secretFile holds the signing secrets: one, or two during a rotation.
type secretFile struct {
	path     string
	keys     atomic.Pointer[[][]byte]
	warnings *throttle.Log
}

// openSecretFile reads a file of secrets. If the file is missing, it creates one with a random secret.
func openSecretFile(path string, log *slog.Logger) (*secretFile, error) {
	f := &secretFile{path: path, warnings: throttle.New(log, warnEvery)}
	err := f.read()
	if errors.Is(err, fs.ErrNotExist) {
		key := make([]byte, newSecretBytes)
		rand.Read(key)
		line := secretPrefix + base64.StdEncoding.EncodeToString(key) + "\n"
		shown := credentials.ShowPath(path)
		if err := durable.Create(path, []byte(line), 0o600); err == nil {
			log.Info("created a secret for webhooks", "file", shown)
		} else if !errors.Is(err, fs.ErrExist) { // another sidecar may have just created it
			return nil, fail.Usage("--push-secret: cannot create the file: %v", err)
		}
		err = f.read()
	}
	if err != nil {
		return nil, fail.Usage("--push-secret %s: %s", path, fail.FileReason(err))
	}
	return f, nil
}

func (f *secretFile) read() error {
	info, err := os.Stat(f.path)
	switch {
	case err != nil:
		return err
	case !info.Mode().IsRegular():
		return errors.New("it is not a regular file")
	case atrest.Exposed(f.path, info):
		return fmt.Errorf("other users can access the file: %s", durable.HowToProtect(f.path, 0o600))
	}
	text, err := parse.SmallFile(f.path)
	if err != nil {
		return err
	}
	keys, err := parseSecrets(string(text))
	if err == nil {
		f.keys.Store(&keys)
	}
	return err
}

// follow rereads the file until ctx is done. While the file is missing or invalid, the previous secrets stay in use.
func (f *secretFile) follow(ctx context.Context) {
	for beat.Sleep(ctx, rereadEvery) == nil {
		if err := f.read(); err != nil {
			f.warnings.Warn("cannot read the file of --push-secret, so its previous secrets stay in use", "error", err)
		}
	}
}

// parseSecrets returns the keys in the text of a secret file. Its errors do not repeat the text.
func parseSecrets(text string) (keys [][]byte, err error) {
	secrets := strings.Fields(text)
	if len(secrets) != 1 && len(secrets) != 2 {
		return nil, errors.New("the file must contain one secret, or two on separate lines during a rotation")
	}
	for i, secret := range secrets {
		encoded, prefixed := strings.CutPrefix(secret, secretPrefix)
		key, err := base64.StdEncoding.DecodeString(encoded)
		if !prefixed || err != nil || len(key) < minSecretBytes || len(key) > maxSecretBytes {
			return nil, fmt.Errorf(`secret %d must be %s followed by %d to %d random bytes in base64, as printed by: `+
				`echo "%[2]s$(openssl rand -base64 32)"`, i+1, secretPrefix, minSecretBytes, maxSecretBytes)
		}
		keys = append(keys, key)
	}
	return keys, nil
}
