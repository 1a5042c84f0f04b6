package repo

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var fragmentImports = []string{
	"context", "database/sql", "encoding/json", "errors", "fmt", "io", "log", "net/http", "os", "os/signal", "syscall",
	"testing", "time", module + "/client", module + "/client/clienttest", module + "/client/otelsealmq",
	module + "/client/postgres",
	module + "/client/handlertest", module + "/envelope",
}

// readersProgram declares what the fragments expect the reader's program to have.
const readersProgram = `
var (
	ctx                     context.Context
	c, portal               *client.Client
	m                       *client.Message
	t                       *testing.T
	cluster                 *clienttest.Cluster
	file                    *os.File
	body, prices, results   []byte
	bodies                  [][]byte
	id, saved               string
	shops                   []string
	events                  []struct{ Body []byte; Order, ID string }
	handle, charge, process func(context.Context, *client.Message) error
	insert                  func(context.Context, []*client.Message) error
	book                    func(context.Context, string, []byte) error
	apply                   func(*client.Message, string) error
	archive                 func(string, any, []byte) error
	save                    func(any, io.Reader) error
	priceOf                 func([]byte) []byte

	box, own, topic, fingerprint string
	due, since            time.Time
	cursor                client.Cursor
	failure               *client.Error
	middleware            client.Middleware
	proof                 *envelope.Receipt
	published             client.Published
	record                func(context.Context, *client.Receipt) error
	sender                *client.Sender
	sent                  client.Sent
	shown                 client.Mailbox
	stored                *client.StoredMessage
)

type (
	Job   struct{ Run func(context.Context) error }
	Order struct{ ID, Customer string; Quantity, Cents int }
)
`

// The Go blocks of the task pages are fragments. They cannot run, so they are type-checked against the client.
func TestGoBlocksCompile(t *testing.T) {
	from := compileImports(t, fragmentImports)
	if checkFragment(from, `c.Send(ctx, "orders", body, client.TTL("5m"))`) == nil {
		t.Fatal("a wrong argument passes")
	}
	goBlock, checked := regexp.MustCompile("(?ms)^ *```go\n(?:import [^\n]*)?(.*?)^ *```"), 0
	for _, section := range []string{"guides", "operating"} {
		pages, _ := filepath.Glob(docsDir + section + "/*.md")
		for _, page := range pages {
			for _, block := range goBlock.FindAllStringSubmatch(readFile(t, page), -1) {
				checked++
				if err := checkFragment(from, block[1]); err != nil {
					t.Errorf("%s: %v in:\n%s", page, err, block[1])
				}
			}
		}
	}
	if checked == 0 {
		t.Error("no page has a Go block")
	}
}

// checkFragment type-checks a function or some statements, which may leave variables unused.
func checkFragment(from types.Importer, code string) error {
	if !strings.HasPrefix(code, "func ") {
		code = "func _() error {\n" + code + "\nreturn nil\n}"
	}
	source := "package fragment\n"
	for _, path := range fragmentImports {
		source += fmt.Sprintf("import %q\n", path)
	}
	positions := token.NewFileSet()
	file, err := parser.ParseFile(positions, "", source+readersProgram+code, 0)
	if err != nil {
		return err
	}
	config := types.Config{Importer: from, Error: func(problem error) {
		if !strings.Contains(problem.Error(), "and not used") {
			err = errors.Join(err, problem)
		}
	}}
	config.Check("fragment", positions, []*ast.File{file}, nil)
	return err
}
