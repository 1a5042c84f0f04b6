// Package tomlfile reads TOML into values that know their lines.
//
// The syntax is the matter of go-toml's parser. This package only arranges what that parser finds, because go-toml's
// own decoder gives no lines, and takes time by the square of the number of tables. No error quotes a value.
package tomlfile

import (
	"bytes"
	"errors"
	"fmt"
	"strings"

	"github.com/pelletier/go-toml/v2/unstable"

	"github.com/sealmq/sealmq/internal/sys/textfile"
)

// MaxSettings limits the keys and values of a configuration file. That of a node among five has fewer than 100.
const MaxSettings = 4096

// An origin says what has created a table or a list, which decides what may add to it later.
type origin uint8

const (
	byValue  origin = iota // it stands on the right of a =, and is complete
	byPath                 // the a in [a.b]
	byHeader               // the a in [a], or the list of [[a]]
	byDots                 // the a in a.b = 1
)

// A builder collects the expressions of one text.
type builder struct {
	name         *string // shared by all values
	text         []byte
	offset, line int // of the last node
	count, limit int // of values
}

// Parse returns the root table in the content of a file, which may have limit keys and values. name is what errors call
// the file. Every error of this package is a [*textfile.Error].
func Parse(name string, content []byte, limit int) (*Value, error) {
	text, err := textfile.Decode(name, content)
	if err != nil {
		return nil, err
	}
	b := &builder{name: &name, text: text, line: 1, limit: limit}
	root := &Value{Kind: Table, file: b.name}
	var parser unstable.Parser
	parser.Reset(text)
	for table := root; parser.NextExpression(); {
		if e := parser.Expression(); e.Kind == unstable.KeyValue {
			err = b.assign(table, e)
		} else {
			table, err = b.openTable(root, e)
		}
		if err != nil {
			return nil, err
		}
	}
	if err := parser.Error(); err != nil {
		return nil, b.explainSyntax(err)
	}
	return root, nil
}

// openTable returns the table that a header begins.
func (b *builder) openTable(root *Value, header *unstable.Node) (*Value, error) {
	parent, key, err := b.descend(root, header, byPath)
	if err != nil {
		return nil, err
	}
	kind := Table
	if header.Kind == unstable.ArrayTable {
		kind = List
	}
	v := parent.Get(key)
	switch {
	case v == nil:
		v, err = b.add(parent, key, kind, byHeader)
	case v.Kind != kind, kind == Table && v.origin != byPath, kind == List && v.origin != byHeader:
		err = b.failTwice(key)
	case kind == Table:
		v.origin, v.Line = byHeader, b.line
	}
	if err == nil && kind == List {
		return b.add(v, key, Table, byHeader)
	}
	return v, err
}

// assign adds a key and its value to a table.
func (b *builder) assign(table *Value, assignment *unstable.Node) error {
	parent, key, err := b.descend(table, assignment, byDots)
	if err != nil {
		return err
	}
	if parent.Has(key) {
		return b.failTwice(key)
	}
	return b.addValue(parent, key, assignment.Value())
}

// descend returns the last part of an expression's dotted key, and the table that the other parts lead to.
func (b *builder) descend(table *Value, expression *unstable.Node, by origin) (_ *Value, key string, err error) {
	for parts := expression.Key(); parts.Next() && err == nil; {
		b.advance(parts.Node())
		if key = string(parts.Node().Data); parts.IsLast() {
			break
		}
		switch inner := table.Get(key); {
		case inner == nil:
			table, err = b.add(table, key, Table, by)
		case inner.origin == byValue, by == byDots && inner.origin != byDots:
			err = b.failTwice(key)
		case inner.Kind == List:
			table = inner.Items[len(inner.Items)-1]
		default:
			table = inner
		}
	}
	return table, key, err
}

var kinds = map[unstable.Kind]Kind{
	unstable.String: String, unstable.Integer: Integer, unstable.Bool: Bool, unstable.Array: List,
	unstable.InlineTable: Table,
}

// addValue adds what stands on the right of a =, or in a list.
func (b *builder) addValue(parent *Value, key string, node *unstable.Node) error {
	if parent.Kind == List {
		b.advance(node)
	}
	v, err := b.add(parent, key, kinds[node.Kind], byValue)
	if err != nil {
		return err
	}
	if v.Kind != List && v.Kind != Table {
		v.Text = string(node.Data)
	}
	for items := node.Children(); err == nil && items.Next(); {
		if v.Kind == List {
			err = b.addValue(v, key, items.Node())
		} else {
			err = b.assign(v, items.Node())
		}
	}
	return err
}

// add appends an empty value on the present line to a table or a list.
func (b *builder) add(parent *Value, key string, kind Kind, by origin) (*Value, error) {
	if b.count++; b.count > b.limit {
		return nil, b.fail("the file has more than %d keys and values: is it the right one?", b.limit)
	}
	v := &Value{Key: key, Kind: kind, Line: b.line, origin: by, file: b.name}
	parent.append(v)
	return v, nil
}

// advance makes the line of a node the present one. A list has no position, and keeps that of its predecessor.
func (b *builder) advance(node *unstable.Node) { b.advanceTo(int(node.Raw.Offset)) }

func (b *builder) advanceTo(offset int) {
	if offset > b.offset {
		b.line += bytes.Count(b.text[b.offset:offset], []byte("\n"))
		b.offset = offset
	}
}

// explainSyntax adds the line to an error of the parser, and a hint for the mistakes that are hard to see.
func (b *builder) explainSyntax(err error) error {
	syntax, is := errors.AsType[*unstable.ParserError](err)
	if !is {
		return b.fail("%v", err)
	}
	b.advanceTo(min(cap(b.text)-cap(syntax.Highlight), len(b.text)))
	before := b.text[bytes.LastIndexByte(b.text[:b.offset], '\n')+1 : min(b.offset+1, len(b.text))]
	hint := ""
	switch rest := string(b.text[b.offset:min(b.offset+2, len(b.text))]); {
	case strings.HasPrefix(rest, "\r") && rest != "\r\n":
		hint = ": save the file with lines that end in LF or CRLF"
	case rest != "" && rest[0] > 0x7f:
		r := bytes.Runes(b.text[b.offset:min(b.offset+4, len(b.text))])[0]
		return b.fail("this is not TOML: found %#U: type the line again with plain spaces and quotes", r)
	case bytes.ContainsRune(before, '\\'):
		hint = `: in a path, write / or \\ for \`
	}
	return b.fail("this is not TOML: %s%s", syntax.Message, hint)
}

func (b *builder) failTwice(key string) error { return b.fail("%+.80q is defined twice", key) }

func (b *builder) fail(format string, args ...any) error {
	return &textfile.Error{Name: *b.name, Line: b.line, Reason: fmt.Sprintf(format, args...)}
}
