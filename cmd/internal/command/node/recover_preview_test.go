package node

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestPreviewTakesTheNodesCredentialsUnlessOthersAreSet(t *testing.T) {
	dir := t.TempDir()
	lines := "AWS_ACCESS_KEY_ID=node\nAWS_SECRET_ACCESS_KEY='a b'\nOF_THE_NODE=1\n"
	if err := os.WriteFile(filepath.Join(dir, "env"), []byte(lines), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, v := range append(os.Environ(), "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY") {
		if name, _, _ := strings.Cut(v, "="); strings.HasPrefix(name, storePrefix) {
			t.Setenv(name, "") // This restores the variable after the test.
			os.Unsetenv(name)
		}
	}
	variables := readNodeVariables(filepath.Join(dir, "config.toml"))

	t.Setenv("AWS_PROFILE", "operator")
	useVariables(variables)
	if id := os.Getenv("AWS_ACCESS_KEY_ID"); id != "" {
		t.Errorf("the key %q replaces the operator's profile", id)
	}
	os.Unsetenv("AWS_PROFILE")
	t.Setenv("AWS_REGION", "auto") // That is no source of credentials.
	useVariables(variables)
	if os.Getenv("AWS_SECRET_ACCESS_KEY") != "a b" || os.Getenv("OF_THE_NODE") != "" {
		t.Error("the process has other variables than the node's credentials")
	}
}
