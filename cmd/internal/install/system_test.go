package install

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestReadEnvironment(t *testing.T) {
	path := filepath.Join(t.TempDir(), "env")
	for text, want := range map[string]string{
		"\ufeff# note\r\n export A=secret\r\n\r\nB='x #y'": "A=secret\nB='x #y'\n",

		"A=secret # note": "", "secret": "", "A=secret\rB=1": "", "": "",

		"\xff\xfeA\x00=\x001\x00\r\x00\n\x00": "A=1\n", "A=secret\xe4": "", "# note\rA=secret\nB=1": "",

		// systemd would add the next line to these values.
		"A=\"secret\nB=1": "", "A= 'secret\nB=1": "", `A="secret\"`: "", `A='a'"secret`: "", "A=secret\\\nB=1": "",
		`A=it's`: "A=it's\n", `A="a\"b"`: `A="a\"b"` + "\n", `A='C:\'`: `A='C:\'` + "\n", "A=": "A=\n",
	} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		got, err := ReadEnvironment(path)
		leaks := err != nil && strings.Contains(err.Error(), "secret")
		if string(got) != want || (err != nil) != (want == "") || leaks {
			t.Errorf("%q: got %q, %v", text, got, err)
		}
	}
}
