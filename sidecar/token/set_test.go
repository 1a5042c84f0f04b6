package token

import (
	"log/slog"
	"path/filepath"
	"testing"
)

func TestScopesAreSeparate(t *testing.T) {
	a, b := filepath.Join(t.TempDir(), "a"), filepath.Join(t.TempDir(), "b")
	log := slog.New(slog.DiscardHandler)
	for _, paths := range [][3]string{{a, a, ""}, {a, "", a}, {a, b, b}} {
		if _, err := OpenSet(Source{File: paths[0]}, Source{File: paths[1]}, Source{File: paths[2]}, log); err == nil {
			t.Errorf("%q share a token", paths)
		}
	}
	fixed := Source{Fixed: []string{"a-token-from-a-variable"}}
	if _, err := OpenSet(fixed, Source{}, fixed, log); err == nil {
		t.Error("two variables share a token")
	}
	alone, err := OpenSet(Source{}, Source{}, fixed, log)
	if err != nil || alone.Ready() != nil || alone.ScopeOf(fixed.Fixed[0]) != URL || alone.ScopeOf("") != None ||
		len(alone.Secrets()) > 0 {
		t.Errorf("a token for the URL does not work alone, or allows more: %v", err)
	}
	// Files can come to share a token while the sidecar runs.
	s := &Set{
		full: scoped{Fixed("full", "url", "deploy")}, url: scoped{Fixed("url", "deploy")},
		deploy: scoped{Fixed("deploy")},
	}
	for presented, want := range map[string]Scope{"full": Full, "url": URL, "deploy": Deploy, "": None} {
		if got := s.ScopeOf(presented); got != want {
			t.Errorf("%q has the scope %d, want %d", presented, got, want)
		}
	}
}
