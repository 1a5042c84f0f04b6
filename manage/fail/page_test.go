package fail

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/wire"
)

var update = flag.Bool("update", false, "write the table of error codes")

// TestIndexOfErrorCodes generates the table that ends docs/reference/errors.md. Only the meanings are written in the
// page.
func TestIndexOfErrorCodes(t *testing.T) {
	const path = "../../docs/reference/errors.md"
	const head = "| Code | Meaning | Retry helps | Exit code |\n|---|---|---|---|\n"
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	before, table, found := strings.Cut(string(page), head)
	if !found {
		t.Fatal("the page has no table of error codes")
	}
	meanings := map[client.Code]string{}
	for _, row := range regexp.MustCompile("(?m)^[|] `(.*?)` [|] (.*?) [|]").FindAllStringSubmatch(table, -1) {
		meanings[client.Code(row[1])] = row[2]
	}
	var rows []string
	for _, e := range sampleErrors() {
		if meanings[e.Code] == "" {
			t.Errorf("write the meaning of %s into its row", e.Code)
		}
		rows = append(rows, fmt.Sprintf("| `%s` | %s | %s | %s |\n", string(e.Code), meanings[e.Code], describeRetry(e),
			describeExit(e)))
	}
	want := strings.Join(rows, "")
	if *update {
		if err := os.WriteFile(path, []byte(before+head+want), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if table != want {
		t.Error("the table of error codes is outdated: run make generate")
	}
}

// sampleErrors returns an error for each code, in alphabetical order.
func sampleErrors() []*client.Error {
	all := []*client.Error{{Code: client.CodeDead}}
	for code := range clientExits {
		retryable := code == client.CodeUnreachable
		all = append(all, &client.Error{Code: code, Outcome: client.Definite, Retryable: retryable})
	}
	for code := range NodeExits {
		e := &client.Error{Code: client.Code(code.String()), Outcome: code.Outcome(), Retryable: code.Retryable()}
		if code == wire.CodeTimeout {
			e.Outcome = client.Definite // The row describes the client's own deadline.
		}
		all = append(all, e)
	}
	slices.SortFunc(all, func(a, b *client.Error) int { return strings.Compare(string(a.Code), string(b.Code)) })
	return all
}

func describeRetry(e *client.Error) string {
	switch {
	case e.Retryable:
		return "Yes"
	case e.Code == client.CodeConfig:
		return "Only if a `client.Storage` failed"
	}
	return "No"
}

func describeExit(e *client.Error) string {
	switch e.Code {
	case client.CodeDead:
		return "None; it is an event"
	case client.CodeInternal:
		return fmt.Sprintf("%d from a node, otherwise %d", Explain(e).Exit, exitFor(e.Code))
	}
	return strconv.Itoa(Explain(e).Exit)
}
