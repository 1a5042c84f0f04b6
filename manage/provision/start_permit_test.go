package provision

import (
	"encoding/json"
	"os"
	"testing"
	"time"
)

func TestStartPermitThatMayBeACopyNeedsConfirmation(t *testing.T) {
	for name, test := range map[string]struct {
		change           func(*permitRecord)
		plain, confirmed bool
	}{
		"new":             {func(*permitRecord) {}, true, true},
		"old":             {func(r *permitRecord) { r.Created = r.Created.AddDate(0, 0, -8) }, false, true},
		"from the future": {func(r *permitRecord) { r.Created = r.Created.AddDate(1, 0, 0) }, false, true},
		"another host":    {func(r *permitRecord) { r.Host += "2" }, false, true},
		"another tree":    {func(r *permitRecord) { r.Tree = t.TempDir() }, false, true},
		"another cluster": {func(r *permitRecord) { r.Cluster = "0b" }, false, false},
	} {
		p := StartPermit{Tree: t.TempDir(), Cluster: "0a"}
		r := permitRecord{Cluster: p.Cluster, Tree: p.Tree, Created: time.Now()}
		r.Host, _ = os.Hostname()
		test.change(&r)
		text, _ := json.Marshal(r)
		if err := os.WriteFile(p.path(), text, 0o600); err != nil {
			t.Fatal(err)
		}
		plain := p.Check()
		p.NeverRan = true
		if confirmed := p.Check(); (plain == nil) != test.plain || (confirmed == nil) != test.confirmed {
			t.Errorf("%s: %v, and when confirmed: %v", name, plain, confirmed)
		}
		if err := p.Spend(nil); err != nil || p.Check() == nil {
			t.Errorf("%s: the permit is not spent: %v", name, err)
		}
	}
}
