package fields

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/wire"
)

const root = "../../../../"

func readTable(t *testing.T) Table {
	table, err := ReadTable(root + Page)
	if err != nil {
		t.Fatal(err)
	}
	return table
}

// fill gives every list one item and every number the value 1, and then calls all methods that add options.
func fill(t *testing.T, v reflect.Value) reflect.Value {
	switch {
	case v.Type() == reflect.TypeFor[wire.Options](), v.Type() == reflect.TypeFor[wire.ClearHeader](), !v.CanSet():
	case v.CanInt(), v.CanUint():
		v.Set(reflect.ValueOf(1).Convert(v.Type()))
	case v.Kind() == reflect.Bool:
		v.SetBool(true)
	case v.Kind() == reflect.String:
		v.SetString("a")
	case v.Kind() == reflect.Pointer:
		v.Set(newFilled(t, v.Type().Elem()).Addr())
	case v.Kind() == reflect.Slice:
		v.Set(reflect.Append(v, newFilled(t, v.Type().Elem())))
	case v.Kind() == reflect.Map:
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(newFilled(t, v.Type().Key()), newFilled(t, v.Type().Elem()))
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			fill(t, v.Field(i))
		}
		if v.FieldByName("Options").IsValid() {
			addOptions(t, v.Addr())
		}
	}
	return v
}

func newFilled(t *testing.T, typ reflect.Type) reflect.Value { return fill(t, reflect.New(typ).Elem()) }

var setter = regexp.MustCompile(`^(Set|Add)[A-Z]`)

func addOptions(t *testing.T, p reflect.Value) {
	switch p.Interface().(type) {
	case *wire.SessionGetReply, *wire.BrowseSession: // Nodes assign the options of an origin to these.
		origin := newFilled(t, reflect.TypeFor[wire.Origin]()).Interface().(wire.Origin)
		p.Elem().FieldByName("Options").Set(reflect.ValueOf(origin.Options()))
	}
	for i := range p.NumMethod() {
		name, method := p.Type().Method(i).Name, p.Method(i)
		if method.Type().NumOut() > 0 && !setter.MatchString(name) {
			continue
		}
		var args []reflect.Value
		for n := range method.Type().NumIn() {
			args = append(args, newFilled(t, method.Type().In(n)))
		}
		before := fmt.Sprintf("%#v", p.Elem())
		method.Call(args)
		if fmt.Sprintf("%#v", p.Elem()) == before {
			t.Errorf("%v.%s has changed nothing, so this test may miss its option", p.Type(), name)
		}
	}
}

func isAdministrative(table Table, typ wire.Type) bool {
	return table.Has(Field{Message: typ.String(), Name: "*"})
}

// compare returns how a table differs from the protocol.
func compare(t *testing.T, table Table) (differences []string) {
	sent := map[string]bool{}
	for _, typ := range wire.Types() {
		if wire.CheckFromServer(typ, 0) != nil && wire.CheckFromServer(typ, 1) != nil {
			continue
		}
		if !slices.ContainsFunc(table, func(r *Row) bool { return r.Message == typ.String() }) {
			differences = append(differences, "lacks the message "+typ.String())
		}
		switch m := wire.New(typ); {
		case isAdministrative(table, typ):
			sent[typ.String()+" *"] = true
		case typ != wire.TypePing: // Only a client's ping has an option.
			fill(t, reflect.ValueOf(m).Elem())
			Walk(m, m, func(f Field) { sent[f.Message+" "+f.Name] = true })
		}
	}
	for _, row := range table {
		for _, name := range row.Fields {
			field := row.Message + " " + name
			if !sent[field] {
				differences = append(differences, "has an unknown or repeated "+field)
			}
			delete(sent, field)
		}
	}
	for field := range sent {
		differences = append(differences, "lacks "+field)
	}
	slices.Sort(differences)
	return differences
}

func TestTableHasEveryField(t *testing.T) {
	for _, difference := range compare(t, readTable(t)) {
		t.Error(Page, difference)
	}
}

func TestMissingFieldIsNoticed(t *testing.T) {
	for _, field := range []string{"deliver items.birth", "deliver items.#2", "resolve_reply #19"} {
		table := readTable(t)
		for _, row := range table {
			row.Fields = slices.DeleteFunc(row.Fields, func(name string) bool { return row.Message+" "+name == field })
		}
		if got := compare(t, table); !slices.Contains(got, "lacks "+field) {
			t.Errorf("without %s, the differences are %q", field, got)
		}
	}
}

func TestOnlyAdministrationReadsItsReplies(t *testing.T) {
	table := readTable(t)
	for _, pattern := range []string{"client/*.go", "client/internal/*/*.go", "sidecar/*/*.go"} {
		paths, _ := filepath.Glob(root + pattern)
		if len(paths) == 0 {
			t.Errorf("no file matches %s", pattern)
		}
		for _, path := range slices.DeleteFunc(paths, func(p string) bool { return strings.HasSuffix(p, "_test.go") }) {
			source, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			for _, typ := range wire.Types() {
				name := reflect.TypeOf(wire.New(typ)).Elem().String()
				if isAdministrative(table, typ) && strings.Contains(string(source), name) {
					t.Errorf("%s reads %v, so %s must list each of its fields", path, typ, Page)
				}
			}
		}
	}
}
