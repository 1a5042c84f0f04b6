// Package textfile turns the files that people save into UTF-8. A file is UTF-8, unless a byte order mark says that it
// is UTF-16. Nothing is guessed from the content, and no error quotes it.
//
// Message bodies and binary keys must not be decoded.
package textfile

import (
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/sealmq/sealmq/internal/sys/files"
)

// MaxBytes limits every text file that has no limit of its own.
const MaxBytes = 1 << 20

const mark = "\ufeff"

// Error says why the content of a file is refused.
type Error struct {
	Name   string // of the file; empty if the text has no file
	Line   int    // 0 for the file as a whole
	Reason string
}

func (e *Error) Error() string {
	switch {
	case e.Name == "" && e.Line == 0:
		return e.Reason
	case e.Name == "":
		return fmt.Sprintf("line %d: %s", e.Line, e.Reason)
	case e.Line == 0:
		return e.Name + ": " + e.Reason
	}
	return fmt.Sprintf("%s:%d: %s", e.Name, e.Line, e.Reason)
}

// ReadFile returns the text of a file of up to limit bytes.
func ReadFile(path string, limit int) ([]byte, error) {
	f, err := files.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return Read(path, f, limit)
}

// Read is like [ReadFile] for an open file or a stream. name is what errors call it.
func Read(name string, r io.Reader, limit int) ([]byte, error) {
	raw, err := ReadBytes(name, r, limit)
	if err != nil {
		return nil, err
	}
	defer clear(raw)
	return Decode(name, raw)
}

// ReadBytes is like [Read], but does not decode. It takes no memory for a regular file that is too large.
func ReadBytes(name string, r io.Reader, limit int) ([]byte, error) {
	var size int64
	if f, is := r.(fs.File); is {
		if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
			size = info.Size()
		}
	}
	if size <= int64(limit) {
		raw := bytes.NewBuffer(make([]byte, 0, size+bytes.MinRead))
		if _, err := raw.ReadFrom(io.LimitReader(r, int64(limit)+1)); err != nil {
			return nil, err
		} else if raw.Len() <= limit {
			return raw.Bytes(), nil
		}
	}
	return nil, &Error{Name: name, Reason: "the file is larger than " + formatSize(limit) + ": is it the right one?"}
}

func formatSize(n int) string {
	if n%(1<<20) == 0 {
		return fmt.Sprintf("%d MiB", n>>20)
	}
	return fmt.Sprintf("%d KiB", n>>10)
}

// Decode returns a copy of a file's content as UTF-8, without a byte order mark. That includes the marks which remain
// at the start of a line when files are joined, and which would hide a certificate from package pem.
func Decode(name string, raw []byte) ([]byte, error) {
	text, err := DecodeKeepingMarks(name, raw)
	if joint := []byte("\n" + mark); bytes.Contains(text, joint) {
		text = bytes.ReplaceAll(text, joint, []byte("\n"))
	}
	return text, err
}

// DecodeKeepingMarks is like [Decode], but removes only the byte order mark at the start.
func DecodeKeepingMarks(name string, raw []byte) ([]byte, error) {
	text, _, err := transform.Bytes(newDecoder(), raw)
	if err != nil {
		return nil, &Error{Name: name, Reason: notText}
	}
	number := 0
	for line := range bytes.Lines(text) {
		number++
		if !utf8.Valid(line) || bytes.IndexByte(line, 0) >= 0 {
			return nil, &Error{name, number, notText}
		}
	}
	return text, nil
}

const notText = "this is not UTF-8 text: save the file as UTF-8"

// NewReader decodes a text that can be too long to hold in memory. It passes on bytes that are not text.
func NewReader(r io.Reader) io.Reader { return transform.NewReader(r, newDecoder()) }

func newDecoder() transform.Transformer { return unicode.BOMOverride(transform.Nop) }

// CutMark is for content that must not be decoded, such as message bodies. It removes the byte order mark of UTF-8, and
// reports whether the content has that of UTF-16.
func CutMark(content []byte) (rest []byte, isUTF16 bool) {
	start := string(content[:min(len(content), 2)])
	return bytes.TrimPrefix(content, []byte(mark)), start == "\xff\xfe" || start == "\xfe\xff"
}
