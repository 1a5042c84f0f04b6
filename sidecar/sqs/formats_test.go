package sqs

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"maps"
	"os"
	"reflect"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/wire"
)

// vectors is testdata/vectors.json. Its entries must never change.
type vectors struct {
	Wrappers []struct {
		ContentType   string `json:"content_type"`
		Headers       client.Headers
		Body, Wrapped string
	}
	InvalidWrappers []string `json:"invalid_wrappers"`
	Receipts        []struct {
		Mailbox, Handle, Receipt string
	}
}

func readVectors(t testing.TB) (v vectors) {
	b, err := os.ReadFile("testdata/vectors.json")
	if err == nil {
		err = json.Unmarshal(b, &v)
	}
	if err != nil || len(v.Wrappers) == 0 || len(v.InvalidWrappers) == 0 || len(v.Receipts) == 0 {
		t.Fatalf("cannot read the vectors: %v", err)
	}
	return v
}

func TestWrapperVectors(t *testing.T) {
	all := readVectors(t)
	for _, v := range all.Wrappers {
		plain := content{body: []byte(v.Body), headers: v.Headers, contentType: v.ContentType}
		wrapped, err := wrap(plain)
		if err != nil || string(wrapped.body) != v.Wrapped {
			t.Errorf("wrap gave %q, want %q: %v", wrapped.body, v.Wrapped, err)
		}
		if got, err := unwrap(wrapped); err != nil || !reflect.DeepEqual(got, plain) {
			t.Errorf("unwrap of %q gave %+v: %v", v.Wrapped, got, err)
		}
	}
	for _, body := range all.InvalidWrappers {
		if got, err := unwrap(content{body: []byte(body)}); err == nil || string(got.body) != body {
			t.Errorf("unwrap of %q gave %+v: %v", body, got, err)
		}
	}
}

func FuzzWrapper(f *testing.F) {
	all := readVectors(f)
	for _, v := range all.Wrappers {
		f.Add([]byte(v.Wrapped))
	}
	for _, body := range all.InvalidWrappers {
		f.Add([]byte(body))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		plain, err := unwrap(content{body: body, headers: client.Headers{"outer": "kept"}})
		if err != nil {
			plain = content{body: body}
		} else if wrapped, err := wrap(plain); err == nil {
			if again, err := unwrap(wrapped); err != nil || !reflect.DeepEqual(again, plain) {
				t.Fatalf("%+v came back as %+v: %v", plain, again, err)
			}
		}
		// Whatever a sender has put into a message, the answer of a receive is valid JSON with the same body.
		out := append(appendContent([]byte{'{'}, &incoming{content: plain}, selection{names: []string{"All"}}), '}')
		var m struct {
			Body, MD5OfBody, MD5OfMessageAttributes string
			MessageAttributes                       messageAttributes
		}
		if err := json.Unmarshal(out, &m); err != nil || m.MD5OfBody != checksum([]byte(m.Body)) ||
			m.MD5OfMessageAttributes != m.MessageAttributes.checksum() ||
			isText(plain.body) && m.Body != string(plain.body) {
			t.Fatalf("the answer is %s: %v", out, err)
		}
	})
}

func TestReceiptVectors(t *testing.T) {
	for _, v := range readVectors(t).Receipts {
		if got := appendReceipt(nil, v.Mailbox, v.Handle); string(got) != v.Receipt {
			t.Errorf("got %s, want %s", got, v.Receipt)
		}
		if got, err := parseReceipt(v.Mailbox, v.Receipt); got != v.Handle {
			t.Errorf("%s gave %+v: %v", v.Receipt, got, err)
		}
		if _, err := parseReceipt(v.Mailbox+"x", v.Receipt); err == nil {
			t.Errorf("%s is valid for another queue", v.Receipt)
		}
		for i := range len(v.Receipt) {
			changed := []byte(v.Receipt)
			changed[i] ^= 1
			for _, given := range []string{string(changed), v.Receipt[:i], v.Receipt[:i] + "\n" + v.Receipt[i:]} {
				if _, err := parseReceipt(v.Mailbox, given); err == nil {
					t.Errorf("%q is valid", given)
				}
			}
		}
	}
}

func FuzzReceipt(f *testing.F) {
	for _, v := range readVectors(f).Receipts {
		f.Add(v.Mailbox, v.Receipt, uint64(1))
	}
	f.Fuzz(func(t *testing.T, mailbox, given string, seq uint64) {
		handle, err := parseReceipt(mailbox, given)
		if err == nil && string(appendReceipt(nil, mailbox, handle)) != given {
			t.Fatalf("%q has two forms", given)
		}
		var digest [wire.HandleDigestBytes]byte
		copy(digest[:], given)
		short := wire.EncodeHandle(wire.Handle{Seq: seq | 1})
		want := wire.JoinHandle(short, base64.RawURLEncoding.EncodeToString(digest[:]))
		written := string(appendReceipt(nil, mailbox, want))
		if got, err := parseReceipt(mailbox, written); got != want {
			t.Fatalf("%+v came back as %+v: %v", want, got, err)
		}
	})
}

func FuzzText(f *testing.F) {
	for _, s := range []string{
		"", "12345678\x1f", "1234567\x7f\t\r\n", "\x00 !\"#$%&", "äöü😀\ufffd", "\ufffe", "\xed\xa0\x80",
	} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		forbidden := func(r rune) bool { return r < ' ' && !strings.ContainsRune("\t\n\r", r) || r>>1 == 0xffff>>1 }
		if want := utf8.Valid(b) && !bytes.ContainsFunc(b, forbidden); isText(b) != want {
			t.Fatalf("isText(%q) is not %v", b, want)
		}
		var back text
		if utf8.Valid(b) && (json.Unmarshal(appendQuoted(nil, b), &back) != nil || !bytes.Equal(back, b)) {
			t.Fatalf("%q came back as %q", b, back)
		}
	})
}

// Every attribute that a sender may set reaches the receiver unchanged, in the headers and in a wrapper.
func FuzzMessageAttributes(f *testing.F) {
	f.Add("a.b", "String", "v", []byte(nil))
	f.Add("n", "Number.int", "-0.10e+3", []byte(nil))
	f.Add("b", "Binary.gif", "", []byte{0, 1})
	f.Fuzz(func(t *testing.T, name, dataType, s string, b []byte) {
		given := messageAttributes{name: {DataType: dataType, StringValue: s, BinaryValue: b}}
		var m content
		if given.check() != nil || isFieldAttribute(name) || m.setAttributes(given) != nil {
			return
		}
		wrapped, err := wrap(m)
		if err != nil {
			return
		}
		unwrapped, _ := unwrap(wrapped)
		got := m.attributes(func(string) bool { return true })
		if got.checksum() != given.checksum() || !maps.Equal(unwrapped.headers, m.headers) {
			t.Fatalf("%+v came back as %+v and %q", given, got, unwrapped.headers)
		}
	})
}

// The checksums are those that the npm package aws-md5-of-message-attributes gives as its examples.
func TestAttributeChecksums(t *testing.T) {
	all := messageAttributes{"attribName1": {DataType: "String", StringValue: "attribValue 1"}}
	one := all.checksum()
	all["customNumberTypeAttrib"] = attributeValue{
		DataType: "Number.float", StringValue: "4563442423554324324264524243.32543234",
	}
	all["binaryAttribute"] = attributeValue{DataType: "Binary", BinaryValue: []byte("Hello binary world!")}
	if one != "19e27d4e946b072f3f58da80d94fd778" || all.checksum() != "c932db14a896c663f83c260297d594ff" {
		t.Errorf("the checksums are %s and %s", one, all.checksum())
	}
}

func TestNumbers(t *testing.T) {
	digits := strings.Repeat("1", 38)
	for want, numbers := range map[bool][]string{
		true:  {"0", "-1.5", "+.5", "5.", "007", "1E3", "1e126", "9.9e125", "0.1e-127", "0e999", "00" + digits + "00"},
		false: {"", ".", "-", "e1", "1e", "NaN", "0x1", "1 ", "1\n", "1.1e126", "1e127", "0.9e-128", digits + "1"},
	} {
		for _, s := range numbers {
			if isNumber(s) != want {
				t.Errorf("isNumber(%q) is not %v", s, want)
			}
		}
	}
}
