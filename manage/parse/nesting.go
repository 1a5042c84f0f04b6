package parse

import (
	"errors"
	"strings"
)

// MostNestingMarks bounds the keys and the nesting of a configuration file. That of five nodes has fewer than 200.
const MostNestingMarks = 2500

// mostNameBytes bounds the marks times the size, because the TOML library repeats a table's name for each of its keys.
const mostNameBytes = 48 << 20

// CheckNesting refuses a configuration file that would take the TOML library too much memory.
func CheckNesting(data string) error {
	if marks, size := countNestingMarks(data); marks > MostNestingMarks || marks*size > mostNameBytes {
		return errors.New("has too many keys or too much nesting for a configuration: is it the right file?")
	}
	return nil
}

// countNestingMarks counts the characters outside comment lines that can begin a key or a level of nesting. The TOML
// library takes memory by the square of that number. size is the length of those lines.
func countNestingMarks(data string) (marks, size int) {
	for line := range strings.Lines(data) {
		if strings.HasPrefix(strings.TrimSpace(line), "#") && !strings.Contains(line, `"""`) &&
			!strings.Contains(line, "'''") { // there a string may end
			continue
		}
		size += len(line)
		for _, mark := range []string{".", "[", "{", "="} {
			marks += strings.Count(line, mark)
		}
	}
	return marks, size
}
