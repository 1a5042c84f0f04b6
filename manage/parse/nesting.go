package parse

import (
	"errors"
	"strings"
)

// MostNestingMarks bounds the keys and the nesting of a configuration file. That of five nodes has fewer than 200.
const MostNestingMarks = 2500

// CheckNesting refuses a configuration file that would take the TOML library too much memory.
func CheckNesting(data string) error {
	if countNestingMarks(data) > MostNestingMarks {
		return errors.New("has too many keys or too much nesting for a configuration: is it the right file?")
	}
	return nil
}

// countNestingMarks counts the characters outside comment lines that can begin a key or a level of nesting. The TOML
// library takes memory by the square of that number.
func countNestingMarks(data string) (marks int) {
	for line := range strings.Lines(data) {
		if strings.HasPrefix(strings.TrimSpace(line), "#") && !strings.Contains(line, `"""`) &&
			!strings.Contains(line, "'''") { // there a string may end
			continue
		}
		for _, mark := range []string{".", "[", "{", "="} {
			marks += strings.Count(line, mark)
		}
	}
	return marks
}
