package main

import (
	"strings"
)

// tomlLines returns the line of every key and table of a TOML file, by its dotted name. The TOML library says where a
// file does not parse, but not where a valid key is. tomlLines looks only at the start of each line, where a
// configuration has its keys. Members of an inline list have no line but that of their list.
func tomlLines(data string) map[string]int {
	lines := map[string]int{}
	note := func(name string, line int) {
		if _, seen := lines[name]; !seen {
			lines[name] = line
		}
	}
	prefix, number := "", 0
	for line := range strings.Lines(data) {
		number++
		line = strings.TrimSpace(line)
		if header, ok := strings.CutPrefix(line, "["); ok {
			header, _, ok = strings.Cut(strings.TrimPrefix(header, "["), "]")
			if ok && !strings.ContainsAny(header, "{=") {
				name := dotted(header)
				note(name, number)
				prefix = name + "."
			}
			continue
		}
		left, right, ok := strings.Cut(line, "=")
		if !ok || line == "" || strings.ContainsAny(line[:1], "#{]") {
			continue
		}
		name := prefix + dotted(left)
		note(name, number)
		noteInline(note, name, right, number)
	}
	return lines
}

// noteInline finds the keys of an inline table: key = { a = 1, b = 2 }.
func noteInline(note func(string, int), name, value string, number int) {
	value = strings.TrimSpace(value)
	if !strings.HasPrefix(value, "{") {
		return
	}
	for part := range strings.SplitSeq(strings.Trim(value, "{} "), ",") {
		if left, _, ok := strings.Cut(part, "="); ok {
			note(name+"."+dotted(left), number)
		}
	}
}

// dotted removes spaces and quotes from a key.
func dotted(text string) string {
	parts := strings.Split(text, ".")
	for i, p := range parts {
		parts[i] = strings.Trim(strings.TrimSpace(p), `"'`)
	}
	return strings.Join(parts, ".")
}

// tomlMostMarks bounds [tomlMarks] for a configuration. That of five nodes has fewer than 200.
const tomlMostMarks = 2500

// tomlMarks counts the characters that can begin a key or a level of nesting, but for those in lines of comment. The
// TOML library takes memory by the square of that number.
func tomlMarks(data string) (marks int) {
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
