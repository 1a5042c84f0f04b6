package repo

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

var (
	tscFlag  = flag.String("tsc", "", "the absolute path of tsc, which checks the guides' calls for Node.js")
	mypyFlag = flag.String("mypy", "", "the absolute path of mypy, which checks the guides' calls for Python")
)

// messageGuides are the guides that have a table of calls. That of replies.md includes receipts.
var messageGuides = []string{"mailboxes", "ordering", "replay", "replies", "retries", "sending", "topics", "workers"}

const callsHeading = "## Calls\n\n| Task | Go | Node.js | Python |\n|---|---|---|---|\n"

// A language is a column of the tables.
type language int

const (
	inGo language = iota + 1
	inNodeJS
	inPython
)

// A guideCall is a statement that a type checker can judge.
type guideCall struct {
	place, code string
	isWrong     bool // The checker must refuse it, which shows that it can fail.
}

var (
	cellCode = regexp.MustCompile("`([^`]+)`")
	field    = regexp.MustCompile(`^\w+: `)
)

// listGuideCalls returns the code in one column of all tables, and some wrong calls. A row that begins with an ellipsis
// has options, which are added to the call above it.
func listGuideCalls(t *testing.T, column language, wrong ...string) (calls []guideCall) {
	for _, guide := range messageGuides {
		_, rest, _ := strings.Cut(readFile(t, docsDir+"guides/"+guide+".md"), callsHeading)
		table, _, _ := strings.Cut(rest, "\n\n")
		before, above := len(calls), ""
		for row := range strings.Lines(table) {
			cells := strings.Split(strings.Trim(row, "| \n"), " | ")
			if len(cells) != 4 {
				t.Fatalf("%s.md: this row lacks a language: %s", guide, row)
			}
			for _, span := range cellCode.FindAllStringSubmatch(cells[column], -1) {
				code := span[1]
				if strings.HasPrefix(cells[0], "…") {
					code = addOption(above, code)
				} else {
					above = code
				}
				calls = append(calls, guideCall{place: guide + ".md, " + cells[0], code: code})
			}
		}
		if len(calls) == before {
			t.Errorf("%s.md has no calls in column %d", guide, column)
		}
	}
	for _, code := range wrong {
		calls = append(calls, guideCall{"a wrong call", code, true})
	}
	return calls
}

// addOption adds an argument to a call. An option such as "max: 10" is a field of the last argument.
func addOption(call, option string) string {
	open := strings.TrimSuffix(call, ")")
	if field.MatchString(option) {
		if literal, has := strings.CutSuffix(open, "}"); has {
			return appendItem(literal, option) + "})"
		}
		option = "{ " + option + " }"
	}
	return appendItem(open, option) + ")"
}

func appendItem(list, item string) string {
	if strings.HasSuffix(list, "(") || strings.HasSuffix(list, "{") {
		return list + item
	}
	return list + ", " + item
}

func (c guideCall) judge(t *testing.T, problem string) {
	t.Helper()
	if c.isWrong && problem == "" {
		t.Errorf("%s passes: %s", c.place, c.code)
	} else if !c.isWrong && problem != "" {
		t.Errorf("%s: %s: %s", c.place, c.code, problem)
	}
}

func TestGuideCallsInGo(t *testing.T) {
	from := compileImports(t, fragmentImports)
	for _, call := range listGuideCalls(t, inGo, "c.Sned(ctx, box, body)", "c.Send(ctx, box, body, client.Max(1))") {
		// An expression is a statement only if it is a call.
		problem := checkFragment(from, call.code)
		if problem == nil || checkFragment(from, "_ = "+call.code) == nil {
			call.judge(t, "")
		} else {
			call.judge(t, problem.Error())
		}
	}
}

const readersTypeScript = `import type { Readable } from 'node:stream'
import { SignedReceipt } from %[1]q
import type * as sealmq from %[1]q
declare const client: sealmq.Client, message: sealmq.Message, handle: sealmq.Handler, stop: AbortController
declare const box: string, own: string, topic: string, id: string, cursor: string, fingerprint: string, shops: string[]
declare const body: Buffer, file: Readable, due: Date, since: Date, proof: SignedReceipt
declare const sender: sealmq.Sender, sent: sealmq.Sent, stored: sealmq.StoredMessage
declare const failure: sealmq.SealMQError, publishError: sealmq.PublishError, record: (r: sealmq.Receipt) => void
`

func TestGuideCallsInNodeJS(t *testing.T) {
	if *tscFlag == "" {
		t.Skip("make test-guides runs this")
	}
	client, dir := findAbsolute(t, "../../client/typescript"), t.TempDir()
	config, _ := json.Marshal(map[string]any{
		"extends": client + "/tsconfig.json",
		"include": []string{"calls.mts"},
		"compilerOptions": map[string]any{
			"noEmit": true, "noUnusedLocals": false, "rootDir": "/",
			"typeRoots": []string{client + "/node_modules/@types"},
		},
	})
	if err := os.WriteFile(filepath.Join(dir, "tsconfig.json"), config, 0o600); err != nil {
		t.Fatal(err)
	}
	calls := listGuideCalls(t, inNodeJS, "client.sned(box, body)", "client.send(box, body, { orderkey: id })")
	checker := exec.Command(*tscFlag, "--pretty", "false", "--project", dir)
	prelude := fmt.Sprintf(readersTypeScript, client+"/src/client/index.js")
	checkCalls(t, checker, filepath.Join(dir, "calls.mts"), prelude, "function call%d() { %s }\n", calls)
}

// The calls of the asyncio client lack their await, and its handlers are coroutines.
const readersPython = `# mypy: disable-error-code="unused-coroutine, unused-awaitable, func-returns-value"
import asyncio, datetime, threading
from collections.abc import Awaitable, Callable
from contextlib import AbstractContextManager
from typing import BinaryIO
import sealmq, sealmq.aio
mq: %[1]s.Client; message: %[1]s.Message; handle: Callable[[%[1]s.Message], %[2]s]; stop: %[3]s.Event
box: str; own: str; topic: str; id: str; cursor: str; body: bytes; bodies: list[bytes]; file: BinaryIO
due: datetime.datetime; since: datetime.datetime; sent: sealmq.Sent; stored: sealmq.StoredMessage
failure: sealmq.SealMQError; publish_error: sealmq.PublishError
hook: Callable[[%[1]s.Message], AbstractContextManager[None]]
`

func TestGuideCallsInPython(t *testing.T) {
	if *mypyFlag == "" {
		t.Skip("make test-guides runs this")
	}
	calls := listGuideCalls(t, inPython, "mq.sned(box, body)", "mq.send(box, body, orderkey=id)")
	cache := filepath.Join(filepath.Dir(*mypyFlag), "../mypy")
	for name, prelude := range map[string]string{
		"blocking": fmt.Sprintf(readersPython, "sealmq", "None", "threading"),
		"asyncio":  fmt.Sprintf(readersPython, "sealmq.aio", "Awaitable[None]", "asyncio"),
	} {
		t.Run(name, func(t *testing.T) {
			file := filepath.Join(t.TempDir(), "calls.py")
			checker := exec.Command(*mypyFlag, "--cache-dir", cache, "--no-error-summary", file)
			checker.Dir = "../../client/python"
			checkCalls(t, checker, file, prelude, "def call%d() -> None: %s\n", calls)
		})
	}
}

// checkCalls writes each call on its own line of a file, runs a type checker, and judges the calls by its errors.
func checkCalls(t *testing.T, checker *exec.Cmd, file, prelude, lineFormat string, calls []guideCall) {
	source := prelude
	for i, call := range calls {
		source += fmt.Sprintf(lineFormat, i, call.code)
	}
	if err := os.WriteFile(file, []byte(source), 0o600); err != nil {
		t.Fatal(err)
	}
	output, err := checker.CombinedOutput()
	problems, first := make([]string, len(calls)), strings.Count(prelude, "\n")+1
	position := regexp.MustCompile(`calls\.\w+[:(](\d+)`)
	for line := range strings.Lines(string(output)) {
		if !strings.Contains(line, ": error") {
			continue
		}
		number := 0
		if found := position.FindStringSubmatch(line); found != nil {
			number, _ = strconv.Atoi(found[1])
		}
		if number < first {
			t.Fatalf("an error outside the calls: %s", line)
		}
		problems[number-first] += line
	}
	if !slices.ContainsFunc(problems, func(problem string) bool { return problem != "" }) {
		t.Fatalf("the checker has judged nothing: %v\n%s", err, output)
	}
	for i, call := range calls {
		call.judge(t, problems[i])
	}
}

func findAbsolute(t *testing.T, path string) string {
	path, err := filepath.Abs(path)
	if err != nil {
		t.Fatal(err)
	}
	return path
}
