package nodeconfig

import (
	"os"
	"path/filepath"
	"testing"
)

// The decrypted copy is beside the data here, and in memory under systemd. Neither says where the key is stored.
func TestCredentialIsJudgedByItsStoredForm(t *testing.T) {
	const hostAndTPM = "k6iUCUh0RJCQyvL8k8q1UyAAAAABAAAADAAAABAAAAA="
	dir := t.TempDir()
	t.Setenv("CREDENTIALS_DIRECTORY", dir)
	key, _ := Lookup("root_key")
	for stored, checked := range map[string]bool{
		"": false, "none": false, "A" + hostAndTPM[1:]: false, hostAndTPM: true,
	} {
		for _, name := range []string{"root", "root.stored"} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(stored), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		for _, source := range []string{"cred:root", "passphrase:cred:root"} {
			c := &Config{settings: map[string]setting{"root_key": {key: key, text: source}, "data": {text: dir}}}
			if found, known := c.rootKeyBesideData(); found || known != checked {
				t.Errorf("%s stored as %q: found %v, known %v", source, stored, found, known)
			}
		}
	}
}
