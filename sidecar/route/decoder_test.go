package route

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/test/testkit"
)

var (
	shortText = &Type{Kind: String, Max: 16}
	partType  = &Type{Kind: Object, Name: "Part", Fields: []Field{
		Required("data", &Type{Kind: Bytes, Max: 8}, "Data."),
	}}
	orderType = &Type{Kind: Object, Name: "Order", Fields: []Field{
		Optional("note", shortText, "A note."),
		Optional("count", &Type{Kind: Integer, Min: -5, Max: 100}, "A count."),
		Optional("paid", Bool, "Whether it is paid."),
		Optional("tags", &Type{Kind: Map, Elem: shortText, Max: 2}, "Tags."),
		Optional("parts", &Type{Kind: List, Elem: partType, Max: 2}, "Parts."),
	}}
)

// order is orderType for encoding/json.
type order struct {
	Note  string            `json:"note"`
	Count int64             `json:"count"`
	Paid  bool              `json:"paid"`
	Tags  map[string]string `json:"tags"`
	Parts []part            `json:"parts"`
}

type part struct {
	Data []byte `json:"data"`
}

func emptyOrder() order { return order{Tags: map[string]string{}, Parts: []part{}} }

func orderOf(v *Value) order {
	o := emptyOrder()
	o.Note, o.Count, o.Paid = v.Get("note").Text(), v.Get("count").Int(), v.Get("paid").Bool()
	for _, tag := range v.Get("tags").Items() {
		o.Tags[tag.Name()] = tag.Text()
	}
	for _, p := range v.Get("parts").Items() {
		o.Parts = append(o.Parts, part{p.Get("data").Bytes()})
	}
	return o
}

func (o order) withinLimits() bool {
	ok := len(o.Note) <= 16 && o.Count >= -5 && o.Count <= 100 && len(o.Tags) <= 2 && len(o.Parts) <= 2
	for name, tag := range o.Tags {
		ok = ok && len(name) <= maxEntryNameBytes && len(tag) <= 16
	}
	for _, p := range o.Parts {
		ok = ok && p.Data != nil && len(p.Data) <= 8
	}
	return ok && o.Tags != nil && o.Parts != nil
}

var validOrders = []string{
	`{}`,
	" {\t\"note\" : \"é\" ,\r\n\"count\" : -5 , \"paid\" : true } \n",
	`{"note":"\"\\\/\b\f\n\r\t","count":100,"paid":false}`,
	`{"n\u006fte":"\u0000\u00E9\ud83d\ude00\ufffd"}`,
	`{"note":"0123456789abcdef","tags":{"":"","A":"b"},"parts":[]}`,
	`{"parts":[{"data":""},{"data":"MTIzNDU2Nzg="}]}`,
	// PHP escapes slashes, .NET escapes plus signs, and some encoders break lines.
	`{"parts":[{"data":"\u002B\/8="},{"data":"YWJj\nZA==\n"}]}`,
}

var invalidOrders = map[string]string{
	``:                            "the body is not valid JSON: it ends after 0 bytes, before a value",
	`[]`:                          "the body must be an object",
	`{note:1}`:                    "the body is not valid JSON: expected a name in double quotes at byte 2",
	"\xff\xfe{\x00}\x00":          "is UTF-16",
	`{} {}`:                       "expected the end of the document at byte 4",
	"{}\x00":                      "expected the end of the document",
	`{"paid":true,}`:              "expected a name",
	`{"paid":true "count":1}`:     "expected ',' or '}'",
	`{"paid" true}`:               "expected ':'",
	`{"Paid":true}`:               `the body has the unknown field "Paid"`,
	`{"\u001b[2J":1}`:             `the body has the unknown field "\x1b[2J"`,
	`{"paid":true,"paid":true}`:   "the field paid is given twice",
	`{"paid":"true"}`:             "the field paid must be true or false",
	`{"paid":truely}`:             "must be true or false",
	`{"note":null}`:               "the field note must be a string",
	`{"count":101}`:               "the field count must be an integer from -5 to 100",
	`{"count":-6}`:                "must be an integer",
	`{"count":1.0}`:               "must be an integer",
	`{"count":01}`:                "must be an integer",
	`{"count":+1}`:                "must be an integer",
	`{"note":"0123456789abcdeé"}`: "the field note has more than 16 bytes",
	"{\"note\":\"\xff\"}":         "is not valid UTF-8",
	"{\"note\":\"a\nb\"}":         "instead of a control character",
	`{"note":"\ud83d"}`:           "an escape of a Unicode character",
	`{"note":"\ude00\ud83d"}`:     "an escape of a Unicode character",
	`{"note":"\u+123"}`:           "an escape of a Unicode character",
	`{"note":"\x41"}`:             "an escape of a Unicode character",
	`{"note":"a\`:                 "an escape of a Unicode character",
	`{"note":"a`:                  "before the closing quote",

	`{"tags":{"a":"","\u0061":""}}`:             "the field tags[1] is given twice",
	`{"tags":{"a":"","b":"","c":""}}`:           "the field tags has more than 2 items",
	"{\"tags\":{\"\xff\":\"\"}}":                "must have a name of up to 255 bytes in UTF-8",
	`{"parts":[{"data":""},]}`:                  "the field parts[1] is not valid JSON",
	`{"parts":[{"data":""},{}]}`:                "the field parts[1].data is missing",
	`{"parts":[{"data":""},{"data":""},{}]}`:    "the field parts has more than 2 items",
	`{"parts":[{"data":"YQ"}]}`:                 "the field parts[0].data must be a string in standard base64",
	`{"parts":[{"data":"-_8="}]}`:               "standard base64",
	`{"parts":[{"data":"MTIzNDU2Nzg5"}]}`:       "has more than 8 bytes",
	`{"parts":[{"data":"MTIzNDU2Nzg5MDEy"}]}`:   "has more than 8 bytes",
	"{\"parts\":[{\"data\":\"YWJj\n\n\n\n\"}]}": "instead of a control character",
}

func TestByteOrderMarkIsIgnored(t *testing.T) {
	if _, p := Decode(orderType, []byte("\ufeff{}")); p != nil {
		t.Error(p)
	}
}

func TestDecode(t *testing.T) {
	for _, text := range validOrders {
		if _, p := Decode(orderType, []byte(text)); p != nil {
			t.Errorf("%s: %v", text, p)
		}
	}
	for text, want := range invalidOrders {
		if _, p := Decode(orderType, []byte(text)); p == nil || !strings.Contains(p.Detail, want) {
			t.Errorf("%s: got %v, want %q", text, p, want)
		}
	}
	if _, p := Decode(orderType, []byte(`{"parts":[{"data":1}]}`)); p.Hint != "Data." {
		t.Errorf("the hint %q is not that of the innermost field", p.Hint)
	}
}

// FuzzDecode compares Decode with encoding/json, in both directions.
func FuzzDecode(f *testing.F) {
	for _, text := range validOrders {
		f.Add([]byte(text))
	}
	for text := range invalidOrders {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		want := emptyOrder()
		allowed := json.Unmarshal(bytes.TrimPrefix(data, []byte("\ufeff")), &want) == nil && want.withinLimits()
		scratch := bytes.Clone(data)
		v, p := Decode(orderType, scratch)
		clear(scratch)
		if p == nil && (!allowed || !reflect.DeepEqual(orderOf(v), want)) {
			t.Fatalf("%q: Decode has %+v, and encoding/json %+v (allowed: %t)", data, orderOf(v), want, allowed)
		}
		if allowed {
			plain, _ := json.Marshal(want)
			if v, p = Decode(orderType, plain); p != nil || !reflect.DeepEqual(orderOf(v), want) {
				t.Fatalf("Decode reads %s as %+v: %v", plain, orderOf(v), p)
			}
		}
	})
}

// The memory for a refused document does not grow with its depth or with its number of items.
func TestDecodeMemory(t *testing.T) {
	const n = 1 << 18
	for _, text := range []string{
		strings.Repeat("[", n), strings.Repeat(`{"parts":[`, n), `{"parts":[` + strings.Repeat(`{"data":""},`, n),
		`{"count":` + strings.Repeat("1", n), `{"note":"` + strings.Repeat("x", n) + `"}`,
		`{"` + strings.Repeat("x", n) + `":1}`, `{"parts":[{"data":"` + strings.Repeat("AAAA", n) + `"}]}`,
	} {
		data := []byte(text)
		var p *Problem
		if used := testkit.AllocatedBytes(func() { _, p = Decode(orderType, data) }); used > 32<<10 || p == nil {
			t.Errorf("%.20s: %d bytes were allocated, and the problem is %v", text, used, p)
		}
	}
}

func BenchmarkDecode(b *testing.B) {
	item := &Type{Kind: Object, Fields: []Field{Required("body", &Type{Kind: Bytes, Max: 1 << 20}, "")}}
	one := fmt.Sprintf(`{"body":%q}`, base64.StdEncoding.EncodeToString(make([]byte, 1024)))
	data := []byte("[" + strings.Repeat(one+",", 9) + one + "]")
	b.ReportAllocs()
	for b.Loop() {
		if _, p := Decode(&Type{Kind: List, Elem: item, Max: 10}, data); p != nil {
			b.Fatal(p)
		}
	}
}
