// Package shell writes the arguments of the commands that hints recommend, so that a reader can paste them.
package shell

import (
	"os"
	"strings"
)

// Quote returns a name or a path as one word of a command line. It adds quotes only if they are necessary.
func Quote(s string) string {
	if s != "" && s[0] != '-' && !strings.ContainsFunc(s, needsQuotes) {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}

// needsQuotes reports whether a character may mean something to a shell.
func needsQuotes(r rune) bool {
	isAlphanumeric := r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9'
	return !isAlphanumeric && r != os.PathSeparator && !strings.ContainsRune("-_./:@", r)
}
