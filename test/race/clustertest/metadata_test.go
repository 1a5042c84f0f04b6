package clustertest

import (
	"maps"
	"slices"
	"testing"

	"github.com/sealmq/sealmq/internal/metadata"
	. "github.com/sealmq/sealmq/test/fixture"
)

func TestEveryTableIsDocumented(t *testing.T) {
	documented := DocumentedTables(t)
	want, got := slices.Sorted(maps.Keys(StorageTables(t))), slices.Sorted(maps.Keys(documented))
	if len(want) < 40 || !slices.Equal(got, want) {
		t.Errorf("docs/reference/audit.md must list these tables:\n%s\nIt has:\n%s", want, got)
	}
	kinds := slices.Concat(slices.Collect(maps.Values(documented))...)
	for _, kind := range metadata.Kinds {
		if !slices.Contains(kinds, kind.Name) && kind.Name != metadata.Other {
			t.Errorf("docs/reference/audit.md lacks the kind %s", kind.Name)
		}
	}
}
