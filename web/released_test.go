package web

import (
	"reflect"
	"testing"

	"github.com/sealmq/sealmq/test/testkit/released"
	"github.com/sealmq/sealmq/web/webconfig"
)

// The configuration file keeps its settings.
func TestReleasedAPI(t *testing.T) {
	released.Check(t, "testdata/released.txt", listSettings("", reflect.TypeFor[webconfig.Config]()))
}

func listSettings(prefix string, table reflect.Type) (lines []string) {
	for _, f := range reflect.VisibleFields(table) {
		name, value := f.Tag.Get("toml"), f.Type
		if value.Kind() == reflect.Pointer {
			value = value.Elem()
		}
		if name == "" {
			continue
		}
		lines = append(lines, prefix+name)
		if value.Kind() == reflect.Struct {
			lines = append(lines, listSettings(prefix+name+".", value)...)
		}
	}
	return lines
}
