//go:build unix

package main

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/cmd/internal/clitest"
	"github.com/sealmq/sealmq/manage/fail"
)

// workArgs returns the arguments of a worker whose program is a shell script, which runs in the test's directory.
func (j *jobs) workArgs(script string, flags ...string) []string {
	return slices.Concat([]string{"work", "jobs"}, flags, []string{"--", "sh", "-c", `cd "$0"; ` + script, j.dir})
}

func (j *jobs) work(script string, flags ...string) running {
	return j.start(j.null(), j.workArgs(script, flags...)...)
}

func (j *jobs) null() *os.File {
	f, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0)
	j.must(err)
	j.t.Cleanup(func() { f.Close() })
	return f
}

func (j *jobs) read(name string) string {
	b, _ := os.ReadFile(filepath.Join(j.dir, name))
	return string(b)
}

func (j *jobs) has(name string) bool {
	_, err := os.Stat(filepath.Join(j.dir, name))
	return err == nil
}

func (j *jobs) await(name string) {
	j.t.Helper()
	j.until(name+" exists", func() bool { return j.has(name) })
}

func (j *jobs) write(name, text string) {
	j.must(os.WriteFile(filepath.Join(j.dir, name), []byte(text), 0o755))
}

// expectReady checks that the mailbox has n messages, which come with the given attempt and without a failure.
func (j *jobs) expectReady(n, attempt int) {
	j.t.Helper()
	messages, err := j.owner.Receive(j.t.Context(), "jobs", client.Max(100), client.Large())
	j.must(err)
	differs := func(m *client.Message) bool { return m.Attempt != attempt || m.Failures > 0 }
	if len(messages) != n || slices.ContainsFunc(messages, differs) {
		j.t.Errorf("%d messages are ready, not %d, or one has other counts: %+v", len(messages), n, j.show())
	}
}

const awaitGo = `touch begun; until [ -e go ]; do sleep 0.05; done`

func TestWorkVerdicts(t *testing.T) {
	j := startJobs(t, "failures=1")
	want := map[uint64]string{}
	for _, tt := range [][2]string{
		{"exit 0", ""}, {"exit 75", ""}, {"exit 65", "verdict"}, {"exit 1", "failures"}, {"exit 127", "failures"},
		{"kill -KILL $$", "failures"}, {"kill -TERM $$", "failures"},
	} {
		if sent := j.send(tt[0]); tt[1] != "" {
			want[sent.Seq] = tt[1]
		}
	}
	work := j.work(`eval "$(cat)"`, "--concurrency", "3", "--later", "1h", "-q")
	if box := j.WaitIdle("jobs"); box.Parked != 1 || box.Dead != 5 {
		t.Errorf("%+v", box)
	}
	for dead, err := range j.owner.DeadMessages(t.Context(), client.DeadFilter{Mailbox: "jobs"}) {
		if j.must(err); dead.Reason != want[dead.Seq] {
			t.Errorf("%+v: the reason is not %q", dead, want[dead.Seq])
		}
	}
	work.interrupt()
	stderr := j.exits(work, 0)
	if !strings.Contains(stderr, "exit status 127") || !strings.Contains(stderr, "moved to the dead-letter queue") {
		t.Error("failures are not reported")
	}
}

func TestWorkTimeLimit(t *testing.T) {
	j := startJobs(t, "failures=1")
	for _, wrong := range []string{"-1s", "5", "soon"} {
		stderr := j.exits(j.work("true", "--hard-time-limit", wrong), fail.ExitUsage)
		if !strings.Contains(stderr, "--hard-time-limit") {
			t.Errorf("%s: %s", wrong, stderr)
		}
	}
	j.exits(j.work("true", "--time-limit", "2s"), fail.ExitUsage)
	const hang = `; sleep 600 & wait`
	want := map[uint64]string{}
	for _, tt := range [][2]string{
		{`echo hung >&2` + hang, "time limit of 2s: signal: terminated: hung"},
		{`trap "" TERM` + hang, "time limit of 2s: signal: killed"},
		{`trap "exit 3" TERM` + hang, "time limit of 2s: exit status 3"},
		{`trap "exit 65" TERM` + hang, "exit status 65"},
		{`trap "exit 75" TERM` + hang, ""},
		{`trap "sleep 0.2; exit 0" TERM` + hang, "exit status 0 after the signal"},
	} {
		if sent := j.send(tt[0]); tt[1] != "" {
			want[sent.Seq] = tt[1]
		}
	}
	w := j.spawn(`eval "$(cat)"`, "--hard-time-limit", "2s", "--grace", "3s", "--concurrency", "6",
		"--later", "1h", "--record-stderr")
	if box := j.WaitIdle("jobs"); box.Parked != 1 || box.Dead != 5 {
		t.Errorf("%+v", box)
	}
	for m, err := range j.owner.Peek(t.Context(), client.PeekFilter{Mailbox: "jobs"}) {
		if j.must(err); m.LastError != nil && strings.HasSuffix(m.LastError.Text, want[m.Seq]) {
			delete(want, m.Seq)
		}
	}
	if len(want) > 0 {
		t.Errorf("these last errors are missing: %v", want)
	}
	j.send("touch continued")
	j.await("continued")
	j.must(w.Process.Signal(syscall.SIGTERM))
	j.awaitGone(w)
}

// trapAndHang is an ordinary script that cleans up after itself. The signal ends its command, and it goes on.
const trapAndHang = `trap 'echo cleaned >&2' INT TERM; sleep 600; echo done`

func TestWorkHardTimeLimit(t *testing.T) {
	j := startJobs(t, "failures=1")
	j.create("answers")
	want := map[uint64]string{}
	cases := [][2]string{
		{trapAndHang, "time limit of 2s: exit status 0 after the signal"},
		{`trap "exit 65" TERM; sleep 600`, "permanent failure: exit status 65"},
		{`trap "exit 75" TERM; sleep 600`, ""},
		{`printf "in time"`, ""},
	}
	if runtime.GOOS == "linux" {
		cases = append(cases, [2]string{`timeout 600 sleep 600 >&3; true`, "time limit of 2s: signal: terminated"})
	}
	for _, tt := range cases {
		if sent := j.send(tt[0], client.ReplyTo("answers")); tt[1] != "" {
			want[sent.Seq] = tt[1]
		}
	}
	j.must(syscall.Mkfifo(filepath.Join(j.dir, "alive"), 0o600))
	alive, err := os.OpenFile(filepath.Join(j.dir, "alive"), os.O_RDONLY|syscall.O_NONBLOCK, 0)
	j.must(err)
	defer alive.Close()
	j.work(`exec 3>alive; eval "$(cat)"`, "--hard-time-limit", "2s", "--concurrency", "6", "--later", "1h", "--reply")
	if box := j.WaitIdle("jobs"); box.Parked != 1 || int(box.Dead) != len(want) {
		t.Errorf("%+v", box)
	}
	for m, err := range j.owner.Peek(t.Context(), client.PeekFilter{Mailbox: "jobs"}) {
		if j.must(err); m.LastError != nil && strings.HasSuffix(m.LastError.Text, want[m.Seq]) {
			delete(want, m.Seq)
		}
	}
	if len(want) > 0 {
		t.Errorf("these last errors are missing: %v", want)
	}
	answers, err := j.owner.Receive(t.Context(), "answers", client.Max(10))
	if j.must(err); len(answers) != 1 || string(answers[0].Body) != "in time" {
		t.Errorf("the replies are %+v", answers)
	}
	alive.SetReadDeadline(time.Now().Add(clitest.Patience))
	if _, err := io.ReadAll(alive); err != nil {
		t.Errorf("a process of an overdue job still runs: %v", err)
	}
}

func TestWorkAcknowledgesDespiteChildren(t *testing.T) {
	j := startJobs(t, "failures=1")
	j.create("answers")
	j.work(`eval "$(cat)"`, "--record-stderr", "--reply", "--concurrency", "3")
	for _, job := range []string{
		"printf done; sleep 600 >/dev/null &", "printf do; (sleep 0.1; printf ne) &",
		"printf do; (sleep 600; printf ne) &", // Only this job fails, because a part of a reply is no reply.
	} {
		j.send(job, client.ReplyTo("answers"))
	}
	box := j.WaitIdle("jobs")
	answers, err := j.owner.Receive(t.Context(), "answers", client.Max(10))
	if j.must(err); box.Dead != 1 || len(answers) != 2 {
		t.Errorf("%d answers; %+v", len(answers), box)
	}
	for _, answer := range answers {
		if string(answer.Body) != "done" {
			t.Errorf("an answer is %q", answer.Body)
		}
	}
}

func TestWorkBodiesByPattern(t *testing.T) {
	j := startJobs(t, "failures=1")
	bodies := map[string]string{}
	for _, body := range []string{"", "a\x00$(b)\n", largeBody()[:500_000], largeBody()} {
		bodies[j.send(body, client.Compress()).ID.String()] = body
	}
	j.send(largeBody(), client.Header("unread", "yes"))
	args := j.workArgs(`[ "$SEALMQ_HEADER_UNREAD" ] || cat >$SEALMQ_MESSAGE_ID`)
	args[1] = "*"
	j.start(j.null(), args...)
	if box := j.WaitIdle("jobs"); box.Dead+box.Parked != 0 {
		t.Errorf("%+v", box)
	}
	for id, body := range bodies {
		if got := j.read(id); got != body || !j.has(id) {
			t.Errorf("%d bytes, not %d", len(got), len(body))
		}
	}
}

func TestWorkRunsConcurrentlyAndExtends(t *testing.T) {
	j := startJobs(t, "lease=1h", "failures=1")
	for _, body := range []string{"a", "b", "c"} {
		j.send(body)
	}
	j.work(`touch $(cat); `+awaitGo, "--concurrency", "2")
	j.await("a")
	j.await("b")
	for range 3 {
		j.Advance(25 * time.Minute)
	}
	time.Sleep(200 * time.Millisecond) // gives a third program the chance to start
	if j.has("c") {
		t.Error("three programs run at once")
	}
	j.write("go", "")
	if box := j.WaitIdle("jobs"); box.Dead != 0 || !j.has("c") {
		t.Errorf("%+v", box)
	}
}

func TestWorkNeverAcknowledgesHalfABody(t *testing.T) {
	for name, rest := range map[string]string{"read": "cat >/dev/null; touch whole", "unread": "true"} {
		t.Run(name, func(t *testing.T) {
			j := startJobs(t, "failures=1")
			j.send(largeBody())
			j.work(`head -c 1 >/dev/null; ` + awaitGo + "; " + rest)
			j.await("begun")
			j.Inject(clienttest.Fault{On: clienttest.Piece, Code: client.CodeNoKey})
			j.write("go", "")
			if box := j.WaitIdle("jobs"); box.Dead != 1 || j.has("whole") {
				t.Errorf("the program saw an end of its input: %v; %+v", j.has("whole"), box)
			}
		})
	}
}

func TestWorkProgramThatCannotStart(t *testing.T) {
	j := startJobs(t, "failures=1")
	j.send("a")
	j.send("b")
	j.write("no-interpreter", "#!/no/such/sh\n")
	j.write("no-first-line", "exit 0\n")
	for _, name := range []string{"missing", "no-interpreter", "no-first-line"} {
		work := j.start(j.null(), "work", "jobs", "--concurrency", "2", "--", filepath.Join(j.dir, name))
		if !strings.Contains(j.exits(work, fail.ExitUsage), "cannot start") {
			t.Error(name)
		}
	}
	for _, args := range [][]string{{"jobs", "true"}, {"jobs", "--"}, {"jobs", "--concurrency=0", "--", "true"}} {
		j.exits(j.start(io.Discard, append([]string{"work"}, args...)...), fail.ExitUsage)
	}
	j.expectReady(2, 1)
}

func TestWorkOutputClosed(t *testing.T) {
	j := startJobs(t, "failures=1")
	j.send("a")
	r, w, err := os.Pipe()
	j.must(err)
	defer w.Close()
	r.Close()
	j.exits(j.start(w, j.workArgs("while echo; do :; done; exit 1")...), fail.ExitFailure)
	j.expectReady(1, 2)
}

func TestWorkReply(t *testing.T) {
	j := startJobs(t, "failures=1")
	j.create("answers")
	j.work(`job=$(cat); eval "$job"`, "--reply")
	for _, job := range []string{"echo wrong; exit 1", "head -c 1048577 /dev/zero; exit 0"} {
		j.send(job, client.ReplyTo("answers"))
	}
	j.send("touch ran", client.ReplyTo("nowhere"))
	answer, err := j.owner.Request(t.Context(), "jobs", []byte("printf right"), client.ReplyTo("answers"))
	j.must(err)
	box := j.WaitIdle("jobs")
	answers, err := j.owner.ShowMailbox(t.Context(), "answers")
	if j.must(err); string(answer.Body) != "right" || box.Dead != 3 || j.has("ran") || answers.Bytes != 0 {
		t.Errorf("answer %q, ran %v; %+v; %+v", answer.Body, j.has("ran"), box, answers)
	}
}

// An answer is handled, and not answered: two workers would go on for ever.
func TestWorkAnswersNoAnswer(t *testing.T) {
	j := startJobs(t)
	j.create("test")
	j.send("an answer", client.Correlation([]byte("of a request")))
	j.work(`touch ran`, "--reply")
	j.WaitIdle("jobs")
	answers, err := j.owner.ShowMailbox(t.Context(), "test")
	if j.must(err); !j.has("ran") || answers.Ready != 0 {
		t.Errorf("ran: %v; %d answers", j.has("ran"), answers.Ready)
	}
}

// A message that is handled again, with another result, is answered once and does not fail.
func TestWorkRepliesOnce(t *testing.T) {
	j := startJobs(t)
	j.create("test")
	sent := j.send("?")
	end := j.Inject(clienttest.Fault{On: clienttest.Ack, Code: client.CodeLeaseLost, Times: 1})
	j.work(`echo $SEALMQ_MESSAGE_ATTEMPT`, "--reply", "--lease", "2s")
	box := j.WaitIdle("jobs")
	answers, err := j.owner.Receive(t.Context(), "test", client.Max(2))
	if j.must(err); end() != 1 || box.Parked != 0 || len(answers) != 1 ||
		string(answers[0].Correlation) != string(sent.ID[:]) {
		t.Errorf("%d answers; %+v", len(answers), box)
	}
}

// A worker is "sealmq work" as a process with a process group of its own, as a shell starts it.
type worker struct {
	*exec.Cmd
	gone chan struct{} // closed when no process has its stdout any more
}

func (j *jobs) spawn(script string, flags ...string) worker {
	r, stdout, err := os.Pipe()
	j.must(err)
	defer stdout.Close()
	args := append([]string{"--context", j.Context}, j.workArgs(script, flags...)...)
	w := worker{exec.CommandContext(j.t.Context(), "sealmq", args...), make(chan struct{})}
	w.Stdout, w.SysProcAttr = stdout, &syscall.SysProcAttr{Setpgid: true}
	w.Env = append(os.Environ(), "SEALMQ_HEADER_ROLE=admin", "SEALMQ_MESSAGE_REPLY_TO=old", "KEPT=yes")
	j.must(w.Start())
	j.t.Cleanup(func() { w.Wait() })
	go func() {
		io.Copy(io.Discard, r)
		r.Close()
		close(w.gone)
	}()
	return w
}

func (j *jobs) awaitGone(w worker) {
	j.t.Helper()
	select {
	case <-w.gone:
	case <-time.After(clitest.Patience):
		j.t.Fatal("a process of the worker is still running")
	}
}

func TestWorkEnvironment(t *testing.T) {
	j := startJobs(t)
	sent := j.send("body", client.Correlation([]byte{0, 255}), client.WithHeaders(client.Headers{
		"trace-id": "$(touch x) `y`", "PATH": "/evil", "a-b": "1", "A_B": "2", "nul": "a\x00b", "x;y": "3",
	}))
	j.spawn(`env >env`)
	j.WaitIdle("jobs")
	got := strings.Split(j.read("env"), "\n")
	for _, want := range []string{
		"KEPT=yes", "SEALMQ_MESSAGE_ID=" + sent.ID.String(), "SEALMQ_MESSAGE_SENDER=test", "SEALMQ_MESSAGE_SIZE=4",
		"SEALMQ_MESSAGE_MAILBOX=jobs", "SEALMQ_MESSAGE_REPLY_TO=", "SEALMQ_MESSAGE_CORRELATION=00ff",
		"SEALMQ_MESSAGE_SIGNED=true", "SEALMQ_MESSAGE_AFTER_GAP=false",
		`SEALMQ_MESSAGE_HEADERS={"A_B":"2","PATH":"/evil","a-b":"1","nul":"a\u0000b","trace-id":"$(touch x) ` +
			"`y`" + `","x;y":"3"}`,
	} {
		if !slices.Contains(got, want) {
			t.Errorf("no %s", want)
		}
	}
	got = slices.DeleteFunc(got, func(v string) bool { return !strings.HasPrefix(v, "SEALMQ_HEADER_") })
	slices.Sort(got)
	if want := []string{"SEALMQ_HEADER_PATH=/evil", "SEALMQ_HEADER_TRACE_ID=$(touch x) `y`"}; !slices.Equal(got, want) {
		t.Errorf("headers: %q", got)
	}
}

func TestWorkReportsAGap(t *testing.T) {
	j := startJobs(t, "max-messages=2", "overflow=drop-oldest")
	for _, body := range []string{"create", "pay", "ship"} {
		j.send(body, client.OrderKey("17"))
	}
	j.spawn(`echo "$(cat) $SEALMQ_MESSAGE_AFTER_GAP" >>marks`)
	j.await("marks")
	j.WaitIdle("jobs")
	if got := j.read("marks"); got != "pay true\nship false\n" {
		t.Errorf("the jobs saw %q", got)
	}
}

func TestWorkStops(t *testing.T) {
	t.Run("Ctrl-C lets a program finish", func(t *testing.T) {
		j := startJobs(t, "failures=1")
		j.send("a")
		w := j.spawn(`sleep 600 & `+awaitGo+`; touch finished`, "--grace", "5m")
		j.await("begun")
		j.must(syscall.Kill(-w.Process.Pid, syscall.SIGINT))
		j.write("go", "")
		j.must(w.Wait())
		j.awaitGone(w)
		if box := j.show(); !j.has("finished") || box.Bytes != 0 {
			t.Errorf("%+v", box)
		}
	})
	for name, trap := range map[string]string{"obeys": `trap ": >asked; exit 0" TERM`, "ignores": `trap "" TERM`} {
		t.Run("after the grace time a program "+name+" SIGTERM", func(t *testing.T) {
			j := startJobs(t, "failures=1")
			j.send("a")
			w := j.spawn(trap+`; sleep 600 & touch begun; wait`, "--grace", "0s")
			j.await("begun")
			j.must(w.Process.Signal(syscall.SIGTERM))
			j.awaitGone(w)
			if j.expectReady(1, 2); j.has("asked") != (name == "obeys") {
				t.Error("the program was not asked to terminate")
			}
		})
	}
	t.Run("a service manager signals all processes", func(t *testing.T) {
		j := startJobs(t, "failures=1")
		j.send("a")
		work := j.work(awaitGo+`; kill -TERM $$`, "--grace", "5m")
		j.await("begun")
		work.interrupt()
		j.write("go", "")
		j.exits(work, 0)
		j.expectReady(1, 2)
	})
	t.Run("a killed worker leaves no process", func(t *testing.T) {
		j := startJobs(t)
		j.send("a")
		w := j.spawn(`cat; sleep 600 & touch begun; wait`)
		j.await("begun")
		j.must(syscall.Kill(-w.Process.Pid, syscall.SIGKILL))
		j.awaitGone(w)
	})
}
