package cli

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/lmittmann/tint"
	"golang.org/x/term"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
)

// Output handles all output of the program. Results go to stdout, as text or as JSON, and everything else goes to
// stderr.
type Output struct {
	Stdout, Stderr io.Writer
	StdoutTerminal bool
	StderrTerminal bool
	stdoutClosed   bool       // stdout was closed when this program began
	columns        func() int // returns the width of the terminal on stderr, or 0; may be nil

	JSON    bool
	Quiet   bool
	Verbose bool

	stdoutTurn sync.Mutex // keeps writes to stdout apart; taken before mu

	interruptible atomic.Pointer[interruptibleWriter] // set while the command catches signals

	mu       sync.Mutex // keeps lines of several goroutines apart; a leaf
	progress int        // the number of rows at the end of stderr that show progress, and must be wiped
	lastStep string
	left     []error // the parts of the job that are not done; see [App.Leave]
}

// NewOutput returns an Output that writes text to the given streams.
func NewOutput(stdout, stderr io.Writer) *Output {
	return &Output{
		Stdout: stdout, Stderr: stderr, StdoutTerminal: IsTerminal(stdout), StderrTerminal: IsTerminal(stderr),
		stdoutClosed: wasClosed(stdout), columns: func() int { return columnsOf(stderr) },
	}
}

// columnsOf returns the width of a terminal, or 0.
func columnsOf(stream any) int {
	if f, ok := stream.(*os.File); ok {
		if width, _, err := term.GetSize(int(f.Fd())); err == nil {
			return width
		}
	}
	return 0
}

// IsTerminal reports whether stream is a terminal.
func IsTerminal(stream any) bool {
	f, ok := stream.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// Document writes d to stdout. It fails only if writing does, as when stdout is closed.
func (o *Output) Document(d api.Document) error {
	if o.JSON {
		return o.Body(api.Marshal(d))
	}
	return o.Body([]byte(api.Text(d)))
}

// Changes is [Output.Document] for the difference between an access file and a cluster, which it writes in pieces.
func (o *Output) Changes(d api.AccessChanges) error {
	w := bufio.NewWriterSize(bodyWriter{o}, 64<<10) // which keeps its first error
	if o.JSON {
		d.WriteJSON(w)
	} else {
		d.WriteText(w)
	}
	return w.Flush()
}

// A bodyWriter writes with [Output.Body].
type bodyWriter struct{ out *Output }

func (w bodyWriter) Write(b []byte) (int, error) {
	if err := w.out.Body(b); err != nil {
		return 0, err
	}
	return len(b), nil
}

// Page writes one page of a list. If more pages follow, it tells people the value of --after for the next one.
func (o *Output) Page(d api.Document, more bool, after any) error {
	err := o.Document(d)
	if err == nil && more && !o.JSON {
		o.Say("next page: --after %v", after)
	}
	return err
}

// Received must be called before a received message is written to stdout and acknowledged. It fails if stdout was
// closed when this program began. Writing would then seem to succeed, and the message would be lost.
func (o *Output) Received() error {
	if o.stdoutClosed {
		return syscall.EPIPE
	}
	return nil
}

// Body writes bytes to stdout. It escapes control characters if stdout is a terminal.
func (o *Output) Body(b []byte) error {
	o.stdoutTurn.Lock()
	defer o.stdoutTurn.Unlock()
	o.mu.Lock()
	o.wipeLocked()
	if o.StdoutTerminal {
		b = harmless(b, o.JSON)
		defer o.mu.Unlock()
	} else {
		o.mu.Unlock() // a pipe that blocks must not keep errors from being printed
	}
	_, err := o.results().Write(b)
	return err
}

// Say prints an informational line on stderr, unless --quiet is set.
func (o *Output) Say(format string, args ...any) {
	if !o.Quiet {
		o.Line(fmt.Sprintf(format, args...))
	}
}

// Detail prints a line with --verbose only.
func (o *Output) Detail(format string, args ...any) {
	if o.Verbose {
		o.Line(fmt.Sprintf(format, args...))
	}
}

// Step shows the progress of a long command. On a terminal it overwrites the previous step. Otherwise it prints a line
// for each step that differs from the previous one, and only with --verbose.
func (o *Output) Step(format string, args ...any) {
	step := fmt.Sprintf(format, args...)
	if o.Quiet || o.JSON && !o.Verbose || !o.StderrTerminal {
		if !o.repeats(step) {
			o.Detail("%s", step)
		}
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.wipeLocked()
	shown := harmless([]byte(step), false)
	o.Stderr.Write(shown)
	if o.progress = 1; o.columns != nil {
		if width := o.columns(); width > 0 {
			o.progress += (utf8.RuneCount(shown) - 1) / width
		}
	}
}

// repeats notes a step, and reports whether it equals the previous one.
func (o *Output) repeats(step string) (same bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	same, o.lastStep = step == o.lastStep, step
	return same
}

// Line prints a line on stderr, even with --quiet.
func (o *Output) Line(text string) {
	if o.StderrTerminal {
		text = string(harmless([]byte(text), o.JSON))
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.wipeLocked()
	io.WriteString(o.Stderr, text+"\n")
}

func (o *Output) wipeLocked() {
	if o.progress > 0 {
		io.WriteString(o.Stderr, "\r\x1b[K"+strings.Repeat("\x1b[A\x1b[K", o.progress-1))
		o.progress = 0
	}
}

// Problem reports why a command failed.
func (o *Output) Problem(p fail.Problem) {
	if o.JSON {
		o.Line(strings.TrimSuffix(string(api.Marshal(api.ErrorOf(&p))), "\n"))
		return
	}
	o.Line("sealmq: " + p.Message)
	if p.Hint != "" {
		o.Line("  " + strings.ReplaceAll(p.Hint, "\n", "\n  "))
	}
}

// DocumentWith writes d as JSON, with a large body in the place of its empty one.
func (o *Output) DocumentWith(d api.Document, body io.Reader) error {
	if o.StdoutTerminal {
		return ErrLargeOnTerminal
	}
	const field = `,"body":"`
	text := api.Marshal(d)
	at := bytes.Index(text, []byte(field)) + len(field)
	w := bufio.NewWriterSize(o.results(), 64<<10) // which keeps its first error
	w.Write(text[:at])
	encoder := base64.NewEncoder(base64.StdEncoding, w)
	if _, err := io.Copy(encoder, body); err != nil {
		return err
	}
	encoder.Close()
	w.Write(text[at:])
	return w.Flush()
}

// ErrLargeOnTerminal is the error for a large message body that would be written to a terminal.
var ErrLargeOnTerminal = fail.WithHint(fail.Usage("the next message is too large for a terminal"),
	"add --out DIR, or redirect standard output")

// NewLogger returns a logger that writes text or JSON lines. The format "auto" selects text on a terminal. The level
// may be changed while the logger is in use.
func NewLogger(w io.Writer, format string, level *slog.LevelVar) *slog.Logger {
	if format == "text" || format == "auto" && IsTerminal(w) {
		o := &tint.Options{Level: level, TimeFormat: time.TimeOnly, NoColor: !IsTerminal(w)}
		return slog.New(tint.NewTextHandler(w, o))
	}
	return slog.New(slog.NewJSONHandler(w, &slog.HandlerOptions{Level: level}))
}

// CheckExportTo checks the flag --to.
func (a *App) CheckExportTo(to string) error {
	switch {
	case to == "":
		return fail.Usage("missing --to FILE: where to write the export")
	case to == "-" && (a.Out.StdoutTerminal || a.Out.JSON):
		return fail.Usage(
			"--to - writes binary data to standard output: redirect it to a file or pipe, and omit -o json")
	}
	return nil
}

// WriteExport calls write to create the file at path, which appears only when it is complete. The path - is stdout.
func (a *App) WriteExport(path string, write func(io.Writer) error) error {
	if path == "-" {
		if err := a.Out.Received(); err != nil {
			return err
		}
		return write(a.Out.results())
	}
	if _, err := os.Lstat(path); err == nil {
		return fail.Exists(path+" already exists", "choose another name, or remove it")
	}
	f, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".*")
	if err != nil {
		return fail.Usage("cannot write %s: %s", path, fail.FileReason(err))
	}
	defer os.Remove(f.Name()) // does nothing after the rename
	defer f.Close()
	if err := write(f); err != nil {
		return err
	}
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		return err
	}
	return durable.Rename(f.Name(), path)
}

// harmless returns text as it may be written to a terminal, which would obey control characters that another service
// has sent. They become escapes, as do bytes that are not text and marks that turn a line around. JSON gets escapes of
// its own kind, and means what it meant.
func harmless(text []byte, json bool) []byte {
	shown := make([]byte, 0, len(text))
	for len(text) > 0 {
		r, size := utf8.DecodeRune(text)
		layout := r == '\n' || r == '\t' || r == '\r' && len(text) > 1 && text[1] == '\n'
		control := unicode.IsControl(r) && !layout || r == utf8.RuneError && size == 1
		switch {
		case control && json, r >= '\u202a' && unicode.Is(unicode.Bidi_Control, r):
			shown = fmt.Appendf(shown, `\u%04x`, r)
		case control:
			for _, b := range text[:size] {
				shown = fmt.Appendf(shown, `\x%02x`, b)
			}
		default:
			shown = append(shown, text[:size]...)
		}
		text = text[size:]
	}
	return shown
}

// AskPassphrase returns a function that prompts for the passphrase of an identity. It returns nil if a passphrase file
// is set or there is no terminal.
func AskPassphrase() func() ([]byte, error) {
	if os.Getenv(client.PassphraseFile) != "" {
		return nil
	}
	terminal := openTerminal()
	if terminal == nil {
		return nil
	}
	return func() ([]byte, error) { return ask(terminal, "passphrase of the identity: ") }
}

// AskPassphraseOnce is like [AskPassphrase], but remembers the answer. It is for a program that may load the identity
// again when nobody is at the terminal.
func AskPassphraseOnce() func() ([]byte, error) {
	ask := AskPassphrase()
	if ask == nil {
		return nil
	}
	once := sync.OnceValues(ask)
	return func() ([]byte, error) {
		passphrase, err := once()
		return bytes.Clone(passphrase), err
	}
}

// openTerminal returns the terminal of this process, or nil. Standard input may have the body of a message.
func openTerminal() *os.File {
	f, err := os.OpenFile("/dev/tty", os.O_RDWR, 0)
	if err != nil {
		return nil
	}
	return f
}

// ask reads a line from the terminal that nobody sees. An interrupt ends the program and leaves the terminal as it was.
func ask(terminal *os.File, prompt string) ([]byte, error) {
	fmt.Fprint(terminal, prompt)
	defer fmt.Fprintln(terminal)
	fd := int(terminal.Fd())
	if before, err := term.GetState(fd); err == nil {
		interrupted, answered := make(chan os.Signal, 1), make(chan struct{})
		signal.Notify(interrupted, os.Interrupt, syscall.SIGTERM)
		defer signal.Stop(interrupted)
		defer close(answered)
		go func() {
			select {
			case <-interrupted:
				term.Restore(fd, before)
				fmt.Fprintln(terminal)
				os.Exit(fail.ExitFailure)
			case <-answered:
			}
		}()
	}
	b, err := term.ReadPassword(fd)
	if err != nil {
		return nil, errors.New("cannot read the passphrase from the terminal")
	}
	return b, nil
}

// AskSecret asks for a passphrase on the terminal, twice if it is a new one. Without a terminal it returns a usage
// error with the text noTerminal.
func AskSecret(prompt string, twice bool, noTerminal string) ([]byte, error) {
	terminal := openTerminal()
	if terminal == nil {
		return nil, fail.Usage("%s", noTerminal)
	}
	defer terminal.Close()
	first, err := ask(terminal, prompt)
	if err != nil || !twice {
		return first, err
	}
	second, err := ask(terminal, "again: ")
	if err == nil && !bytes.Equal(first, second) {
		err = fail.Usage("the passphrases do not match: nothing was changed")
	}
	return first, err
}
