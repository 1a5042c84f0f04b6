// Package kube writes Kubernetes manifests.
package kube

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// Secret is a Kubernetes Secret. Each key becomes a file where the Secret is mounted.
type Secret struct {
	Name      string
	Namespace string // may be empty
	Labels    map[string]string
	Data      map[string][]byte
	// Text has the values that stay readable in the manifest. Each consists of whole lines of printable ASCII.
	Text map[string]string
}

const (
	label     = `[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?`
	nameBytes = 253
)

var (
	namespaceForm = regexp.MustCompile(`^(` + label + `)?$`)
	nameForm      = regexp.MustCompile(`^` + label + `(\.` + label + `)*$`)
	keyForm       = regexp.MustCompile(`^[-_a-zA-Z0-9][-._a-zA-Z0-9]{0,252}$`)
	textForm      = regexp.MustCompile(`^([!-~][ -~]*\n)+$`)
)

// Check returns an error if Kubernetes would refuse the Secret's name, its namespace or a key.
func (s Secret) Check() error {
	if len(s.Name) > nameBytes || !nameForm.MatchString(s.Name) {
		return fmt.Errorf("%q is not the name of a Secret: use a-z and 0-9, with - or . between them", s.Name)
	}
	if !namespaceForm.MatchString(s.Namespace) {
		return fmt.Errorf("%q is not a namespace: use up to 63 of a-z and 0-9, with - between them", s.Namespace)
	}
	for _, key := range slices.AppendSeq(slices.Collect(maps.Keys(s.Data)), maps.Keys(s.Text)) {
		if !keyForm.MatchString(key) {
			return fmt.Errorf("%q cannot be a key of a Secret", key)
		}
		if text, isText := s.Text[key]; isText && !textForm.MatchString(text) {
			return fmt.Errorf("the value of %s is not plain text", key)
		}
	}
	return nil
}

// Marshal returns the Secret as a YAML document. It begins with a separator, so documents can be concatenated.
func (s Secret) Marshal() ([]byte, error) {
	if err := s.Check(); err != nil {
		return nil, err
	}
	var b bytes.Buffer
	fmt.Fprintf(&b, "---\napiVersion: v1\nkind: Secret\nmetadata:\n  name: %q\n", s.Name)
	if s.Namespace != "" {
		fmt.Fprintf(&b, "  namespace: %q\n", s.Namespace)
	}
	writeMap(&b, "  ", "labels", s.Labels, func(value string) string { return fmt.Sprintf("%q", value) })
	b.WriteString("type: Opaque\n")
	writeMap(&b, "", "data", s.Data, func(value []byte) string {
		return `"` + base64.StdEncoding.EncodeToString(value) + `"`
	})
	writeMap(&b, "", "stringData", s.Text, func(value string) string {
		return strings.ReplaceAll("|\n"+strings.TrimSuffix(value, "\n"), "\n", "\n    ")
	})
	return b.Bytes(), nil
}

// writeMap writes a YAML mapping under name, with sorted keys. It writes nothing if values is empty.
func writeMap[V any](b *bytes.Buffer, indent, name string, values map[string]V, format func(V) string) {
	if len(values) > 0 {
		fmt.Fprintf(b, "%s%s:\n", indent, name)
	}
	for _, key := range slices.Sorted(maps.Keys(values)) {
		fmt.Fprintf(b, "%s  %q: %s\n", indent, key, format(values[key]))
	}
}
