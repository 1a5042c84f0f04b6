package tree

import (
	"errors"
	"io/fs"
	"path/filepath"
	"testing"

	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/test/sim/simdisk"
)

// Operators have trees from earlier releases, and scripts that name these paths.
func TestPathsOfATree(t *testing.T) {
	for _, c := range []struct{ got, want string }{
		{CADir("t"), "t/ca"}, {ContextFile("t"), "t/context.toml"}, {TrustFile("t", pki.Client), "t/client-ca.crt"},
		{IdentityDir("t", "admin"), "t/id/admin"}, {NodeDir("t", "n1"), "t/nodes/n1"},
		{OfCA("t/ca"), "t"}, {OfCA("t/ca/"), "t"}, {OfCA("ca"), "."},
		{CABeside("t/client-ca.crt"), "t/ca"}, {CABeside("./client-ca.crt"), "ca"},
		{CABeside("t/ca/client.crt"), "t/ca"}, {CABeside("moved/client.crt"), "moved"},
	} {
		if filepath.ToSlash(c.got) != c.want {
			t.Errorf("got %s, want %s", c.got, c.want)
		}
	}
}

func TestTrustFilesArePublicCopiesOfThePresentCAs(t *testing.T) {
	dir, _ := simdisk.TempDir(t)
	if err := WriteTrustFiles(dir); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("without CAs, the error is %v", err)
	}
	must(t, durable.MakeDir(CADir(dir)))
	for _, age := range []string{"old ", "new "} {
		for _, kind := range []pki.Kind{pki.Client, pki.Operator, pki.Peer} {
			must(t, durable.Replace(pki.CertFile(CADir(dir), kind), []byte(age+string(kind))))
		}
		must(t, WriteTrustFiles(dir))
		for _, kind := range []pki.Kind{pki.Client, pki.Operator} {
			info, err := files.Stat(TrustFile(dir, kind))
			must(t, err)
			text, err := files.ReadFile(TrustFile(dir, kind))
			if string(text) != age+string(kind) || info.Mode().Perm() != 0o644 {
				t.Errorf("%s has %q with mode %v: %v", info.Name(), text, info.Mode(), err)
			}
		}
	}
	if entries, err := files.ReadDir(dir); len(entries) != 3 {
		t.Errorf("the tree has more than the CAs and two trust files: %v, %v", entries, err)
	}
}

func TestDevelopmentMarkDoesNotTravelWithTheCAs(t *testing.T) {
	dir, moved := t.TempDir(), CADir(t.TempDir())
	must(t, durable.MakeDir(CADir(dir)))
	for range 2 {
		must(t, MarkDevelopment(dir))
		if !IsDevelopment(CADir(dir)) {
			t.Error("a marked tree counts as production")
		}
	}
	must(t, files.Rename(CADir(dir), moved))
	if IsDevelopment(moved) {
		t.Error("CAs in an unmarked tree count as development")
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
