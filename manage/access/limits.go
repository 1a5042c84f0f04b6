package access

import (
	"bytes"

	"github.com/sealmq/sealmq/internal/sys/textfile"
)

// The limits of an access file.
const (
	mostFileBytes = 16 << 20
	// mostMarks limits the characters that can begin a key or a value. The TOML library holds a whole list in memory
	// before mostItems can be checked, and takes about 100 bytes for each of its items.
	mostMarks = 1_000_000
	// mostItems limits all keys and values.
	mostItems = 400_000
	// mostRules limits the grants, and also the titles. A cluster stores no more grants.
	mostRules = 65_536
	// mostProblems is how many problems of a file are reported.
	mostProblems = 20
)

// checkMarks refuses a text with more than mostMarks.
func checkMarks(name string, text []byte) error {
	marks := 0
	for _, mark := range []byte(",.=[{") {
		marks += bytes.Count(text, []byte{mark})
	}
	if marks > mostMarks {
		return &textfile.Error{Name: name, Reason: "the file has too many keys and values: use patterns for services " +
			"and mailboxes"}
	}
	return nil
}
