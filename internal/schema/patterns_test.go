package schema

import "testing"

func TestMatches(t *testing.T) {
	tests := []struct {
		pattern, name string
		want          bool
	}{
		{"a", "a", true}, {"a", "b", false}, {"a", "a.b", false}, {"a.b", "a", false}, {"a.b", "a.b", true},
		{"*", "a", true}, {"*", "a.b", false}, {"*", "", false}, {"a.*", "a.b", true}, {"a.*", "a", false},
		{"a.*", "a.b.c", false}, {"*.b", "a.b", true}, {"a.*.c", "a.b.c", true}, {"a.*.c", "a.b.d", false},
		{">", "a", true}, {">", "a.b.c", true}, {">", "", false}, {"a.>", "a", false}, {"a.>", "a.b", true},
		{"a.>", "a.b.c", true}, {"a.>", "b.c", false}, {"*.>", "a", false}, {"*.>", "a.b", true},
		{"a*", "ab", false}, {"a*", "a*", true}, {"a", "A", false},
		// The name of an identity can have empty tokens.
		{"a.*", "a.", false}, {"a.>", "a.", false}, {"a.>", "a..b", true}, {"a.>", "a.b.", true}, {"a", "a.", false},
		// The name is itself a pattern.
		{"*", "*", true}, {"*", ">", false}, {"a.>", "a.*", true}, {"a.*", "a.>", false}, {"a.b", "a.*", false},
	}
	for _, tt := range tests {
		if got := Matches(tt.pattern, tt.name); got != tt.want {
			t.Errorf("Matches(%q, %q) = %v", tt.pattern, tt.name, got)
		}
	}
}
