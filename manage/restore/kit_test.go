package restore

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/tree"
	"github.com/sealmq/sealmq/storage"
)

func orPanic[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// newKit returns a kit with the CAs of a new cluster.
func newKit(t *testing.T) *backup.Kit {
	kit, caDir := &backup.Kit{Cluster: [16]byte{1}, Members: []string{"n1=one.example:7420"}}, t.TempDir()
	orPanic(ca.CreateAuthorities(caDir, kit.Cluster))
	kit.CA = orPanic(ca.ReadFiles(caDir))
	return kit
}

func TestKitStaysOutOfTheDestinationAndTheNodes(t *testing.T) {
	dir, mounted := t.TempDir(), t.TempDir()
	kit := &backup.Kit{Destination: filepath.Join(dir, "vault")}
	series := filepath.Join(mounted, fmt.Sprintf("%x", kit.Cluster), kit.Signer.String())
	for _, made := range []string{kit.Destination, tree.CADir(dir), tree.NodeDir(dir, "n1"), series} {
		orPanic(0, os.MkdirAll(made, 0o700))
	}
	for place, refused := range map[string]bool{
		dir: false, tree.CADir(dir): false, kit.Destination: true, tree.NodeDir(dir, "n1"): true, mounted: true,
	} {
		if err := checkKitPlace(filepath.Join(place, "kit"), tree.CADir(dir), kit); (err != nil) != refused {
			t.Errorf("%s: %v", place, err)
		}
	}
}

func TestKitReplacesNoOtherFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "prod.kit")
	if replaces, err := CheckKitFile(file, false); replaces || err != nil {
		t.Errorf("without a file: %t, %v", replaces, err)
	}
	orPanic(0, os.WriteFile(file, []byte("notes"), 0o600))
	if _, err := CheckKitFile(file, true); err == nil || fail.Explain(err).Exit != fail.ExitConflict {
		t.Errorf("with another file: %v", err)
	}
}

// plainWebKeys takes any text for a key, which opens the credentials that consist of the same text.
type plainWebKeys struct{}

func (plainWebKeys) Check(string) error { return nil }

func (plainWebKeys) OpensAll(text string, people []storage.Person) bool {
	return text != "" && !slices.ContainsFunc(people, func(p storage.Person) bool { return string(p.Sealed) != text })
}

func TestKitNamesTheKeysThatItLacks(t *testing.T) {
	own, other := ca.Files(newKit(t).CA), ca.Files(newKit(t).CA)
	keyless := ca.Files{"org.pem": own["org.pem"]}
	people := neededKeys{accounts: true, enrolled: []storage.Person{{Sealed: []byte("present")}}}
	for name, c := range map[string]struct {
		held   heldKeys
		needed neededKeys
		want   []string
	}{
		"complete":             {heldKeys{files: own}, neededKeys{rules: own.Organisation()}, nil},
		"key kept elsewhere":   {heldKeys{files: keyless}, neededKeys{}, []string{"org.key"}},
		"another organisation": {heldKeys{files: other}, neededKeys{rules: own.Organisation()}, []string{"org.key"}},
		"present web key":      {heldKeys{files: own, webKey: "present"}, people, nil},
		"former web key":       {heldKeys{files: own, webKey: "former"}, people, []string{"web.key"}},
	} {
		var missing []string
		for _, key := range c.held.findMissing(c.needed, plainWebKeys{}) {
			missing = append(missing, key.Name)
		}
		if !slices.Equal(missing, c.want) {
			t.Errorf("%s: %v are missing", name, missing)
		}
	}
}

func TestUnpackedKitIsACAMachineOrNothing(t *testing.T) {
	kit, parent := newKit(t), t.TempDir()
	dir := filepath.Join(parent, "prod")
	foreign := *kit
	foreign.Cluster = [16]byte{2}
	if err := UnpackKit(&foreign, dir, ca.KeyChoice{}); err == nil || len(orPanic(os.ReadDir(parent))) > 0 {
		t.Fatalf("the CAs of another cluster were accepted, or have left files: %v", err)
	}

	orPanic(0, UnpackKit(kit, dir, ca.KeyChoice{}))
	if nodes := orPanic(client.LoadContext(tree.ContextFile(dir))).Nodes; nodes["n1"] != "one.example:7420" {
		t.Errorf("the context has the nodes %v", nodes)
	}
	if !orPanic(ca.OpenOrganisation(tree.CADir(dir))).IsFromKit() {
		t.Error("the register does not wait for what was signed after the kit")
	}
}
