//go:build unix

package erasure

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/broker/internal/datadir"
	"github.com/sealmq/sealmq/internal/atrest"
)

// keyService wraps with one version of its key, and refuses all others.
const keyService = `#!/bin/sh
case $1 in
wrap) tr A-Za-z N-ZA-Mn-za-m | sed 's/^/v%[1]d:/' ;;
unwrap) sed -n 's/^v%[1]d://p' | tr A-Za-z N-ZA-Mn-za-m ;;
esac
`

func TestRootKeyFollowsTheVersionsOfAKeyService(t *testing.T) {
	program := filepath.Join(t.TempDir(), "service")
	synctest.Test(t, func(t *testing.T) {
		n := startFakeNode(t)
		n.must(os.WriteFile(program, fmt.Appendf(nil, keyService, 1), 0o700))
		n.config.RootKey = atrest.FromProgram + program
		n.must(n.keys.RotateRoot())
		n.must(os.WriteFile(program, fmt.Appendf(nil, keyService, 2), 0o700))
		if _, err := datadir.ReadRings(&n.config); err == nil {
			t.Fatal("the former version still works")
		}
		time.Sleep(rewrapEvery + time.Minute)
		synctest.Wait()
		_, err := datadir.ReadRings(&n.config)
		n.must(err)
	})
}
