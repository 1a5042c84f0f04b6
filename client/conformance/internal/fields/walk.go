package fields

import (
	"bytes"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/sealmq/sealmq/wire"
)

// Field is a field or an option in a message, beside the same one in another message of that type, the donor.
type Field struct {
	// Message and Name are as in the table. A message inside another one has its own name.
	Message, Name string
	// Value can be set. That of an option is a []byte, which is nil if the option is absent.
	Value reflect.Value
	Donor reflect.Value
}

// Walk visits the fields of m, and the options that m or the donor has. It visits a list before its items. If the
// donor's list is shorter, its items repeat, and if it is empty, the items are their own donors.
func Walk(m, donor wire.Message, visit func(Field)) {
	walkStruct(Field{Value: reflect.ValueOf(m).Elem(), Donor: reflect.ValueOf(donor).Elem()}, visit)
}

func walkStruct(s Field, visit func(Field)) {
	prefix := s.Name + "."
	if m, ok := s.Value.Addr().Interface().(wire.Message); ok {
		s.Message, prefix = m.Type().String(), ""
	}
	for i, name := range namesOf(s.Value.Type()) {
		f := Field{s.Message, prefix + name, s.Value.Field(i), s.Donor.Field(i)}
		switch t := f.Value.Type(); {
		case t == reflect.TypeFor[wire.Options]() && s.Value.Type() != reflect.TypeFor[wire.ClearHeader]():
			f.Name = prefix
			walkOptions(f, visit)
		case hasFields(t):
			walkStruct(f, visit)
		case t.Kind() == reflect.Slice && hasFields(t.Elem()):
			visit(f)
			walkItems(f, visit)
		default:
			visit(f)
		}
	}
}

func hasFields(t reflect.Type) bool {
	return t.Kind() == reflect.Struct && t != reflect.TypeFor[wire.MailboxRef]() && t != reflect.TypeFor[wire.Option]()
}

func walkItems(list Field, visit func(Field)) {
	if list.Donor.Len() == 0 {
		list.Donor = list.Value
	}
	for i := range list.Value.Len() {
		walkStruct(Field{list.Message, list.Name, list.Value.Index(i), list.Donor.Index(i % list.Donor.Len())}, visit)
	}
}

func walkOptions(f Field, visit func(Field)) {
	own, donated := f.Value.Interface().(wire.Options), f.Donor.Interface().(wire.Options)
	valueIn := func(options wire.Options, o wire.Option) reflect.Value {
		value, present := options.Get(o.Number())
		if present && value == nil {
			value = []byte{}
		}
		return reflect.ValueOf(&value).Elem()
	}
	var both, result wire.Options
	for _, o := range slices.Concat(donated, own) {
		both = both.Set(o.Tag, nil)
	}
	for _, o := range both {
		value := valueIn(own, o)
		visit(Field{f.Message, f.Name + "#" + strconv.Itoa(int(o.Number())), value, valueIn(donated, o)})
		if !value.IsNil() {
			result = result.Set(o.Tag, bytes.Clone(value.Bytes()))
		}
	}
	f.Value.Set(reflect.ValueOf(result))
}

var (
	wordEnd = regexp.MustCompile(`([a-z]|TTL)([A-Z])`)
	names   sync.Map // the results of namesOf
)

// namesOf returns the names of a struct's fields as the protocol spells them.
func namesOf(t reflect.Type) []string {
	if known, ok := names.Load(t); ok {
		return known.([]string)
	}
	all := make([]string, t.NumField())
	for i := range all {
		all[i] = strings.ToLower(wordEnd.ReplaceAllString(t.Field(i).Name, "${1}_$2"))
	}
	names.Store(t, all)
	return all
}
