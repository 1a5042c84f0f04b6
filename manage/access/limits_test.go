package access

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/manage/fail"
)

// repeatNumbered formats a text with each number below count.
func repeatNumbered(count int, format string) string {
	var text strings.Builder
	for i := range count {
		fmt.Fprintf(&text, format, i)
	}
	return text.String()
}

func TestFileBeyondALimitIsRefusedWithItsLine(t *testing.T) {
	const head = "\n[service.a]\n"
	for name, c := range map[string]struct {
		text, reason string
		line         int
	}{
		"a long table name": {"\n[" + strings.Repeat("a", 100_000) + "]\nb = 1", "unknown key", 2},
		"a long pattern":    {head + "owns = ['" + strings.Repeat("a", 4<<20) + "']", "aaa", 3},
		"nested lists":      {head + "owns = " + strings.Repeat("[", 100_000), "nested", 3},
		"keys":              {repeatNumbered(mostItems+1, "k%d = 1\n"), "keys and values", mostItems + 1},
		"values":            {head + "owns = [" + strings.Repeat("1,", mostItems) + "]", "keys and values", 3},
		"a huge list":       {head + "owns = [" + strings.Repeat("1,", mostMarks), "keys and values", 0},
		"grants": {
			head + "sends = [\n" + repeatNumbered(mostRules+2, "'m%d',\n") + "]", "grants", mostRules + 4,
		},
	} {
		_, err := parseFile("access.toml", []byte(c.text))
		problems, _ := errors.AsType[fail.ConfigErrors](err)
		if len(problems) != 1 || problems[0].Line != c.line || !strings.Contains(problems[0].Reason, c.reason) ||
			len(problems[0].Reason) > 1000 {
			t.Errorf("%s: got %.200v", name, err)
		}
	}
}

func TestLongestNamesAreWithinTheLimits(t *testing.T) {
	name, mailbox := strings.Repeat("s", 31)+"."+strings.Repeat("s", 32), strings.Repeat("mailbox.", 15)+">"
	text := fmt.Sprintf("# %s\nservice = { %q = { grants = [{ actions = 'send', on = '''%s''' }] } }\n",
		strings.Repeat("[.", 1024), name, mailbox)
	if f, err := parseFile("access.toml", []byte(text)); err != nil || len(f.grants) != 1 {
		t.Error(err)
	}
}

func TestOverlapsAreNotListedWithoutEnd(t *testing.T) {
	f, err := parseFile("access.toml", []byte(repeatNumbered(100, "[service.'s%d.*']\nowns = ['>']\n")))
	if err != nil {
		t.Fatal(err)
	}
	if warnings := new(state).listWarnings(f); len(warnings) != mostOverlaps+1 {
		t.Errorf("got %d warnings", len(warnings))
	}
}
