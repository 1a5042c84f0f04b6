package shell

import "testing"

func TestQuote(t *testing.T) {
	for text, want := range map[string]string{
		"prod/nodes/n-1/config.toml": "prod/nodes/n-1/config.toml",
		"":                           "''",
		"orders.>":                   "'orders.>'",
		"my cluster":                 "'my cluster'",
		"$(id)":                      "'$(id)'",
		"it's":                       `'it'\''s'`,
	} {
		if got := Quote(text); got != want {
			t.Errorf("%q is written as %s, want %s", text, got, want)
		}
	}
}
