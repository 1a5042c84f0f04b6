package nodeconfig

import (
	"fmt"
	"strings"
	"testing"
)

func TestProblemsShowNoSecretInPlaceOfAPath(t *testing.T) {
	const key = "q0Zx/8Kd+Vn3RtYw1LpBe7HsUj5Ma2CfGi4ONo6TkXE="
	file := provisioned(t).Nodes[0].ConfigFile()
	for _, name := range []string{"root_key", "old_root_key", "client.key", "client.cert"} {
		for _, value := range []string{
			key, "file:" + key, "cred:" + key, "file:-----BEGIN PRIVATE KEY-----\n" + key,
			"passphrase:file:my Vn3RtYw1 x",
		} {
			if strings.HasPrefix(value, "passphrase:") && !strings.HasSuffix(name, "root_key") {
				continue
			}
			c, err := Load(file, nil, map[string]string{name: value})
			said := fmt.Sprint(err)
			if err == nil {
				said = fmt.Sprint(c.Notes())
			}
			if !strings.Contains(said, "flag: --") || strings.Contains(said, "Vn3RtYw1") {
				t.Errorf("%s = %q: %s", name, value, said)
			}
		}
	}
}
