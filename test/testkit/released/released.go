// Package released checks that an interface keeps what the releases have promised to programs.
//
// A test describes the interface in lines, one for each thing that a program can rely on, so that an addition never
// changes an existing line. A file has the lines of the last release.
package released

import (
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const header = `# What the manual of the last release offered to programs, one promise a line. Delete a line only
# together with an upgrade step in the changelog. For a release, "make promises" adds what is new.
`

// Check fails the test for each line of a file that is not among the present lines. If SEALMQ_RELEASE is set and no
// line is missing, it writes the present lines to the file.
func Check(t testing.TB, file string, present []string) {
	t.Helper()
	CheckShown(t, file, present, func(string) bool { return true })
}

// CheckShown is like [Check] for an interface of which the manual shows only a part. It adds only the lines that are
// shown. A line that was promised stays, even if the manual has since dropped its name.
func CheckShown(t testing.TB, file string, present []string, isShown func(line string) bool) {
	t.Helper()
	present = slices.Compact(slices.Sorted(slices.Values(present)))
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	promised := map[string]bool{}
	for line := range strings.Lines(string(text)) {
		line = strings.TrimRight(line, "\r\n")
		if strings.HasPrefix(line, "#") {
			continue
		}
		promised[line] = true
		if _, found := slices.BinarySearch(present, line); !found {
			t.Errorf("released, and gone or changed: %s", line)
		}
	}
	if os.Getenv("SEALMQ_RELEASE") != "" && !t.Failed() {
		present = slices.DeleteFunc(present, func(line string) bool { return !promised[line] && !isShown(line) })
		if err := os.WriteFile(file, []byte(header+strings.Join(present, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if len(promised) == 0 {
		t.Errorf("%s promises nothing", file)
	}
}

// JSONFields returns a line for each value in the JSON form of a type, with its path and its kind.
func JSONFields(path string, t reflect.Type) (lines []string) {
	if _, custom := t.MethodByName("MarshalJSON"); custom {
		return []string{path}
	}
	switch t.Kind() {
	case reflect.Pointer:
		return JSONFields(path, t.Elem())
	case reflect.Slice, reflect.Array:
		if t.Elem().Kind() == reflect.Uint8 {
			return []string{path + " bytes"}
		}
		return JSONFields(path+"[]", t.Elem())
	case reflect.Map:
		return JSONFields(path+".*", t.Elem())
	case reflect.String, reflect.Bool, reflect.Interface:
		return []string{path + " " + t.Kind().String()}
	case reflect.Struct:
		for _, f := range reflect.VisibleFields(t) {
			name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
			if f.Anonymous && name == "" || !f.IsExported() || name == "-" {
				continue
			}
			if name == "" {
				name = f.Name
			}
			if strings.Contains(options, "string") {
				f.Type = reflect.TypeFor[string]()
			}
			lines = append(lines, JSONFields(path+"."+name, f.Type)...)
		}
		return lines
	}
	return []string{path + " number"}
}

var (
	typeLine   = regexp.MustCompile(`(?m)^# TYPE (sealmq_\w+) (\w+)$`)
	sampleLine = regexp.MustCompile(`(?m)^(sealmq_\w+)\{(.*)\} `)
	labelPair  = regexp.MustCompile(`(\w+)="([^"]*)"`)
)

// Metrics returns a line for the type and for each label of SealMQ's metrics on a page for Prometheus. It includes the
// values of fixedLabels. Those of other labels depend on what the program was asked to do.
func Metrics(page string, fixedLabels ...string) (lines []string) {
	for _, m := range typeLine.FindAllStringSubmatch(page, -1) {
		lines = append(lines, "metric "+m[1]+" is a "+m[2])
	}
	for _, m := range sampleLine.FindAllStringSubmatch(page, -1) {
		for _, label := range labelPair.FindAllStringSubmatch(m[2], -1) {
			line := "metric " + m[1] + ", label " + label[1]
			if slices.Contains(fixedLabels, label[1]) {
				line += "=" + label[2]
			}
			lines = append(lines, line)
		}
	}
	return lines
}
