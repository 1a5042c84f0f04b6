package nodeconfig

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/sealmq/sealmq/manage/local"
)

func TestMetricsSettings(t *testing.T) {
	tree, err := local.Provision(local.Options{Dir: filepath.Join(t.TempDir(), "c"), Nodes: 1, Unformatted: true})
	if err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		patterns, limit string
		valid           bool
	}{
		{`["a.b", "c.>"]`, "7", true}, {`"a.b, c.>"`, "7", true},
		{`["a*"]`, "7", false}, {`[1]`, "7", false}, {`["a"]`, "0", false}, {`["a"]`, "10001", false},
	} {
		values := map[string]string{"metrics.mailboxes": test.patterns, "metrics.max_mailboxes": test.limit}
		if err := tree.Configure(values); err != nil {
			t.Fatal(err)
		}
		c, err := Load(tree.Nodes[0].ConfigFile(), nil, nil)
		if (err == nil) != test.valid {
			t.Errorf("%+v: %v", test, err)
		} else if test.valid {
			o := c.Options()
			if !slices.Equal(o.MetricsMailboxes, []string{"a.b", "c.>"}) || o.MaxMetricsMailboxes != 7 {
				t.Errorf("%+v gives %v and %d", test, o.MetricsMailboxes, o.MaxMetricsMailboxes)
			}
		}
	}
}
