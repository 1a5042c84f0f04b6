package main

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/sealmq/sealmq/client/conformance/internal/protocol"
)

func TestEveryFeatureHasACase(t *testing.T) {
	s, err := loadSuite(suiteFiles)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range s.Features {
		if !slices.ContainsFunc(s.Cases, func(c testCase) bool {
			return slices.Contains(slices.Concat(c.Needs[sender], c.Needs[receiver]), f.ID)
		}) {
			t.Errorf("no case tests %s", f.ID)
		}
	}
}

func TestMatch(t *testing.T) {
	for _, c := range []struct {
		got, want string
		matches   bool
	}{
		{`{"a": 1, "b": [true, "x"]}`, `{"b": [true, "x"]}`, true},
		{`{"a": 1}`, `{"a": 2}`, false},
		{`{"a": 1}`, `{"a": "1"}`, false},
		{`{}`, `{"a": false}`, false},
		{`{}`, `{"a": ""}`, false},
		{`null`, `{}`, false},
		{`null`, `[]`, false},
		{`[1, 2]`, `[1]`, false},
		{`[1, 2]`, `[2, 1]`, false},
		{`[9, "a hint"]`, `[{"below": 10}, {"has": "hint"}]`, true},
		{`10`, `{"below": 10}`, false},
		{`null`, `{"below": 10}`, false},
		{`"text"`, `{"has": "hint"}`, false},
		{`["box1.a", "new"]`, `["$box.a", "$unset"]`, true},
		{`"box2"`, `"$box"`, false},
		{`""`, `"$unset"`, false},
		{`{"body": "/wA="}`, `{"body": {"hex": "ff00"}}`, true},
		{`{"body": "bGluZSAwMDAwMDAwMDAwCg=="}`, `{"body": {"lines": 1}}`, true},
		{`{"body": "text"}`, `{"body": "text"}`, false},
	} {
		var got, want any
		if json.Unmarshal([]byte(c.got), &got) != nil || json.Unmarshal([]byte(c.want), &want) != nil {
			t.Fatalf("%s or %s is not JSON", c.got, c.want)
		}
		v := variables{"box": "box1"}
		if err := v.match("it", got, v.expand(want)); (err == nil) != c.matches {
			t.Errorf("%s against %s: %v", c.got, c.want, err)
		}
	}
}

// echo is a client whose only operation returns its arguments, unless it is broken.
type echo struct {
	broken bool
	last   map[string]any
}

func (e *echo) ask(_ string, with map[string]any) error {
	e.last = with
	return nil
}

func (e *echo) answer(context.Context) (answer, error) {
	if e.broken && e.last["shout"] != nil {
		return answer{Error: map[string]any{"code": "driver"}}, nil
	}
	return answer{Result: e.last}, nil
}

func TestALackMustBeDeclared(t *testing.T) {
	s, err := loadSuite(fstest.MapFS{"suite/a.json": {Data: []byte(`{
		"features": [{"id": "talk", "title": "Talking"}, {"id": "shout", "title": "Shouting"}],
		"cases": [
			{"name": "talk", "needs": {"sender": ["talk"]}, "steps": [{"sender": "echo"}]},
			{"name": "shout", "needs": {"sender": ["talk"], "receiver": ["shout"]}, "steps": [
				{"sender": "echo", "with": {"id": "7"}, "want": {"id": "$id"}},
				{"receiver": "echo", "with": {"shout": "$id"}, "want": {"shout": "7"}}]}]}`)}})
	if err != nil {
		t.Fatal(err)
	}
	run := func(lacks ...string) (string, error) {
		r := &runner{suite: s, selected: regexp.MustCompile(""), clients: []*subject{
			{Hello: protocol.Hello{Name: "Whole"}}, {Hello: protocol.Hello{Name: "Quiet", Lacks: lacks}}}}
		r.open = func(_ context.Context, p pairing, _ *testCase, _ *lastOutput) (*stage, func(), error) {
			actors := map[string]actor{}
			for role, client := range p {
				actors[role] = &echo{broken: client.Name == "Quiet"}
			}
			return &stage{actors: actors, patience: time.Hour}, func() {}, nil
		}
		if err := r.playAll(t.Context()); err != nil {
			return "", err
		}
		return r.table()
	}
	if _, err := run(); err == nil {
		t.Error("a client has passed without a feature that it claims")
	}
	table, err := run("shout")
	const want = "| Talking | `talk` | yes | yes |\n| Shouting | `shout` | yes | **no** |\n"
	if !strings.HasSuffix(table, want) {
		t.Fatalf("the table is %q (%v)", table, err)
	}

	page := filepath.Join(t.TempDir(), "page.md")
	if err := os.WriteFile(page, []byte("Text\n\n| Feature | Id | Old |\n|---|\n\nMore\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if compareTable(page, table, false) == nil {
		t.Error("an outdated table has passed")
	}
	err = compareTable(page, table, true)
	if text, _ := os.ReadFile(page); err != nil || string(text) != "Text\n\n"+table+"\nMore\n" {
		t.Errorf("the page is %q (%v)", text, err)
	}
}
