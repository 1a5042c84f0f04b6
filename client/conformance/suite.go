package main

import (
	"bytes"
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
)

//go:embed suite
var suiteFiles embed.FS

// The roles in a case. The operator runs the sealmq program, and is no client.
const (
	sender   = "sender"
	receiver = "receiver"
	operator = "operator"
)

// credentialsFiles is the feature without which a client gets an identity directory in all cases.
const credentialsFiles = "credentials_files"

// suite is the content of the files in the directory suite, in the order of their names.
type suite struct {
	Features []feature  `json:"features"`
	Cases    []testCase `json:"cases"`
}

// feature is a row of the feature table.
type feature struct {
	ID    string `json:"id"`
	Title string `json:"title"`
}

type testCase struct {
	Name string `json:"name"`
	// Needs has the features that the client in each role must have. The case tests these features.
	Needs map[string][]string `json:"needs"`
	// OwnCluster is set if the case needs a new cluster, and leaves it unfit for others.
	OwnCluster bool `json:"own_cluster"`
	// Untitled is set if the case needs identity directories, and a cluster in which nobody has a title yet.
	Untitled bool   `json:"untitled"`
	Steps    []step `json:"steps"`
}

// step has exactly one of Sender, Receiver and Operator, which names what that role does.
type step struct {
	Sender   string `json:"sender"`
	Receiver string `json:"receiver"`
	Operator string `json:"operator"`

	With  map[string]any `json:"with"`
	Want  any            `json:"want"`
	Fails any            `json:"fails"`
	// Until repeats the step until its answer is the expected one.
	Until bool `json:"until"`
	// Later goes on without the answer. The operation "answer" of the same role waits for it.
	Later bool `json:"later"`
}

func (s step) action() (role, op string) {
	switch {
	case s.Sender != "" && s.Receiver+s.Operator == "":
		return sender, s.Sender
	case s.Receiver != "" && s.Sender+s.Operator == "":
		return receiver, s.Receiver
	case s.Operator != "" && s.Sender+s.Receiver == "":
		return operator, s.Operator
	}
	return "", ""
}

func loadSuite(files fs.FS) (*suite, error) {
	names, _ := fs.Glob(files, "suite/*.json")
	all := new(suite)
	for _, name := range names {
		b, err := fs.ReadFile(files, name)
		if err != nil {
			return nil, err
		}
		var part suite
		d := json.NewDecoder(bytes.NewReader(b))
		d.DisallowUnknownFields()
		if err := d.Decode(&part); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		all.Features, all.Cases = append(all.Features, part.Features...), append(all.Cases, part.Cases...)
	}
	var problems []error
	for _, c := range all.Cases {
		if err := all.checkFeatures(slices.Concat(slices.Collect(maps.Values(c.Needs))...)); err != nil {
			problems = append(problems, fmt.Errorf("case %q: %w", c.Name, err))
		}
		for i, s := range c.Steps {
			if role, _ := s.action(); role == "" || s.Later && (s.Until || s.Want != nil || s.Fails != nil) {
				problems = append(problems, fmt.Errorf("case %q: step %d is invalid", c.Name, i+1))
			}
		}
	}
	return all, errors.Join(problems...)
}

func (s *suite) checkFeatures(ids []string) error {
	for _, id := range ids {
		if !slices.ContainsFunc(s.Features, func(f feature) bool { return f.ID == id }) {
			return fmt.Errorf("the suite has no feature %q", id)
		}
	}
	return nil
}

// uses reports whether a role has a step in the case.
func (c *testCase) uses(role string) bool {
	return slices.ContainsFunc(c.Steps, func(s step) bool {
		r, _ := s.action()
		return r == role
	})
}
