package clitest

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// WrongTexts returns values that are wrong for most settings. Some are paths of files that it creates in dir. None is
// an address to which a program could connect.
func WrongTexts(t *testing.T, dir string) []string {
	texts := []string{
		"", " ", "0", "-1", "-1s", "2147483647", "99999999999999999999", "2562047h", "4611686018427387904B", "101%",
		"%zz", "a\nb", "a\x00b", "127.0.0.1:65536", "https://[", "=/,", strings.Repeat("x", 5000), dir,
	}
	for name, size := range map[string]int{"empty": 0, "zeros": 100, "huge": 8 << 20} {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, make([]byte, size), 0o600); err != nil {
			t.Fatal(err)
		}
		texts = append(texts, path)
	}
	return texts
}

// WrongValues returns [WrongTexts] and values of all other types, each as TOML spells it. The last ones do not parse.
func WrongValues(t *testing.T, dir string) []string {
	values := []string{
		"0", "-1", "2147483647", "9223372036854775807", "1.5", "true", "2020-01-31", "[]", `[""]`, `["a\nb"]`, "[-1]",
		"[[]]", "[{}]", "{}", "{ a = 1 }",
	}
	for _, text := range WrongTexts(t, dir) {
		values = append(values, strings.ReplaceAll(strconv.Quote(text), `\x`, `\u00`))
	}
	return append(values, "", `"open`)
}

// WithSetting returns a TOML text in which a key, such as client.listen, has a value. The text must have the key's
// table, and each of its values on one line.
func WithSetting(text, key, value string) string {
	table, name, inTable := strings.Cut(key, ".")
	before, after := "", text
	if inTable {
		header := "[" + table + "]\n"
		before, after, _ = strings.Cut(text, header)
		before += header
	} else {
		name = key
	}
	own, rest, hasRest := strings.Cut("\n"+after, "\n[")
	own = regexp.MustCompile(`(?m)^`+regexp.QuoteMeta(name)+` = .*$`).ReplaceAllString(own, "")
	if hasRest {
		own += "\n[" + rest
	}
	return fmt.Sprintf("%s%s = %s%s", before, name, value, own)
}
