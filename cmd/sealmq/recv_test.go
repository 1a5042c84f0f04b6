package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/cmd/internal/clitest"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/parse"
	"github.com/sealmq/sealmq/test/sim/bubble"
	"github.com/sealmq/sealmq/test/sim/simnet"
	"github.com/sealmq/sealmq/wire"
)

// A jobs is a cluster with the mailbox "jobs", for tests of commands that run in this process.
type jobs struct {
	*clienttest.Cluster
	t     *testing.T
	owner *client.Client
	dir   string
}

// startJobs starts a cluster in real time, for commands that start programs.
func startJobs(t *testing.T, settings ...string) *jobs {
	t.Parallel()
	return newJobs(t, settings)
}

// simulateJobs calls test with a cluster in virtual time, in which a busy machine cannot make a lease expire.
func simulateJobs(t *testing.T, settings []string, test func(*testing.T, *jobs)) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		simnet.New(t, simnet.Options{})
		test(t, newJobs(t, settings))
	})
}

func newJobs(t *testing.T, settings []string) *jobs {
	j := &jobs{Cluster: clienttest.Start(t), t: t, dir: t.TempDir()}
	j.owner = j.Client("test")
	j.create("jobs", settings...)
	return j
}

func (j *jobs) must(err error) {
	j.t.Helper()
	if err != nil {
		j.t.Fatal(err)
	}
}

func (j *jobs) create(mailbox string, settings ...string) {
	j.t.Helper()
	parsed, err := parse.Settings(append(settings, "opens=all"))
	j.must(err)
	_, err = j.owner.CreateMailbox(j.t.Context(), mailbox, client.With(parsed...))
	j.must(err)
}

func (j *jobs) send(body string, options ...client.SendOption) client.Sent {
	j.t.Helper()
	sent, err := j.owner.SendReader(j.t.Context(), "jobs", strings.NewReader(body), options...)
	j.must(err)
	return sent.Sent
}

func (j *jobs) show() client.Mailbox {
	j.t.Helper()
	box, err := j.owner.ShowMailbox(j.t.Context(), "jobs")
	j.must(err)
	return box
}

func (j *jobs) until(what string, holds func() bool) {
	j.t.Helper()
	for began := time.Now(); !holds(); time.Sleep(10 * time.Millisecond) {
		if time.Since(began) > clitest.Patience {
			j.t.Fatalf("waited in vain until %s: %+v", what, j.show())
		}
	}
}

// A running is a command that runs in this process.
type running struct {
	interrupt context.CancelFunc
	wait      func() (exit int, stderr string)
}

func (j *jobs) start(stdout io.Writer, args ...string) running {
	stderr, err := os.CreateTemp(j.dir, "stderr")
	j.must(err)
	ctx, interrupt := context.WithCancel(j.t.Context())
	exit := make(chan int, 1)
	go func() { exit <- run(ctx, append([]string{"--context", j.Context}, args...), nil, stdout, stderr) }()
	r := running{interrupt, sync.OnceValues(func() (int, string) {
		defer stderr.Close()
		code := -1
		select {
		case code = <-exit:
		case <-time.After(clitest.Patience):
		}
		text, _ := os.ReadFile(stderr.Name())
		return code, string(text)
	})}
	j.t.Cleanup(func() {
		if _, text := r.wait(); j.t.Failed() {
			j.t.Logf("%v:\n%s", args, text)
		}
	})
	return r
}

func (j *jobs) exits(r running, want int) (stderr string) {
	j.t.Helper()
	exit, stderr := r.wait()
	if exit != want {
		j.t.Fatalf("exit code %d, not %d", exit, want)
	}
	return stderr
}

// blockingPipe returns a stdout that takes nothing until it is read.
func (j *jobs) blockingPipe() (*io.PipeReader, *io.PipeWriter) {
	r, w := io.Pipe()
	context.AfterFunc(j.t.Context(), func() { r.Close() })
	return r, w
}

func TestRecvExtendsWhileOutputBlocks(t *testing.T) {
	for name, args := range map[string][]string{
		"follow": {"jobs", "--follow"}, "once": {"jobs"}, "pattern": {"*", "--follow"},
	} {
		t.Run(name, func(t *testing.T) {
			simulateJobs(t, []string{"lease=3s", "failures=1"}, func(t *testing.T, j *jobs) {
				for _, body := range []string{"a", "b", "c"} {
					j.send(body)
				}
				r, w := j.blockingPipe()
				recv := j.start(w, append([]string{"recv", "--max", "3"}, args...)...)
				j.until("all are leased", func() bool { return j.show().Leased == 3 })
				time.Sleep(10 * time.Second)
				if box := j.show(); box.Leased != 3 {
					t.Fatalf("leases have ended: %+v", box)
				}
				go io.Copy(io.Discard, r)
				j.exits(recv, 0)
				if box := j.show(); box.Leased+box.Ready+box.Dead != 0 {
					t.Errorf("messages are left: %+v", box)
				}
			})
		})
	}
}

func TestRecvFollowsAfterLostLease(t *testing.T) {
	simulateJobs(t, nil, func(t *testing.T, j *jobs) {
		j.send("a")
		j.send("b")
		j.Inject(clienttest.Fault{On: clienttest.Ack, Code: client.CodeLeaseLost, Times: 1})
		var stdout bytes.Buffer
		stderr := j.exits(j.start(&stdout, "recv", "jobs", "--follow", "--max", "2"), 0)
		if stdout.String() != "ab" || !strings.Contains(stderr, "may be redelivered") {
			t.Errorf("stdout %q", &stdout)
		}
	})
}

func TestRecvInterruptedWhileOutputBlocks(t *testing.T) {
	simulateJobs(t, nil, func(t *testing.T, j *jobs) {
		j.send("aa")
		j.send("bb")
		r, w := j.blockingPipe()
		recv := j.start(w, "recv", "jobs", "--follow")
		_, err := r.Read(make([]byte, 1))
		j.must(err)
		recv.interrupt()
		j.exits(recv, fail.ExitFailure)
		j.until("both are back", func() bool { return j.show().Ready == 2 })
	})
}

// documents runs recv --follow --ack=false into a pipe of any size, and returns what it prints.
func (j *jobs) documents(args ...string) <-chan messageDocRead {
	r, w := j.blockingPipe()
	j.start(w, append([]string{"recv", "jobs", "--follow", "--ack=false", "-o", "json"}, args...)...)
	all := make(chan messageDocRead, 1000)
	go func() {
		defer close(all)
		for lines := bufio.NewScanner(r); lines.Scan(); {
			var d messageDocRead
			json.Unmarshal(lines.Bytes(), &d)
			all <- d
		}
	}()
	return all
}

func (j *jobs) next(printed <-chan messageDocRead) messageDocRead {
	j.t.Helper()
	j.until("a message is printed", func() bool { return len(printed) > 0 })
	return <-printed
}

type messageDocRead struct {
	Handle, Correlation string
	ReplyTo             string `json:"reply_to"`
	Attempt             int
	Body                []byte
}

// A reader that needs longer for the backlog than a lease lasts gets each message once.
func TestRecvBoundsUnacknowledged(t *testing.T) {
	simulateJobs(t, []string{"lease=3s", "failures=1"}, func(t *testing.T, j *jobs) {
		const window = 16 // the default of --max-unacked
		const messages = 2 * window
		for i := range messages {
			j.send(fmt.Sprint(i))
		}
		printed := j.documents()
		for i := range messages {
			d := j.next(printed)
			if i < 4 {
				time.Sleep(time.Second) // the job
			}
			if box := j.show(); box.Leased > window || string(d.Body) != fmt.Sprint(i) {
				t.Fatalf("message %d is %q, with %d leased", i, d.Body, box.Leased)
			}
			j.must(j.owner.Handles(d.Handle).Ack(t.Context())[0])
		}
	})
}

func TestRecvWithoutABoundPrintsAllBeforeAnAck(t *testing.T) {
	simulateJobs(t, []string{"lease=1m"}, func(t *testing.T, j *jobs) {
		for i := range 50 {
			j.send(fmt.Sprint(i))
		}
		printed := j.documents("--max-unacked", "0")
		for range 50 {
			j.next(printed)
		}
		if box := j.show(); box.Leased != 50 {
			t.Errorf("%d are leased", box.Leased)
		}
	})
}

func TestRecvLetsSkippedMessagesComeAgain(t *testing.T) {
	simulateJobs(t, []string{"lease=1s"}, func(t *testing.T, j *jobs) {
		j.send("skipped")
		printed := j.documents("--max-unacked", "1")
		if first, second := j.next(printed), j.next(printed); first.Attempt != 1 || second.Attempt != 2 {
			t.Errorf("%+v, then %+v", first, second)
		}
	})
}

func largeBody() string { return strings.Repeat("0123456789abcdef", wire.BodyBytes/16*6) }

func TestRecvSetsUnreadableBodyAside(t *testing.T) {
	for _, mode := range []string{"stdout", "json", "out", "alone"} {
		t.Run(mode, func(t *testing.T) {
			simulateJobs(t, []string{"failures=1"}, func(t *testing.T, j *jobs) {
				j.send(largeBody()[:wire.BodyBytes+1])
				j.Inject(clienttest.Fault{On: clienttest.Piece, Code: client.CodeNoKey})
				if mode == "alone" {
					j.exits(j.start(io.Discard, "recv", "jobs"), fail.ExitConflict)
					return
				}
				j.send("behind")
				var stdout bytes.Buffer
				flags := map[string][]string{"json": {"-o", "json"}, "out": {"--out", filepath.Join(j.dir, "out")}}
				stderr := j.exits(j.start(&stdout, append([]string{"recv", "jobs", "-q"}, flags[mode]...)...), 0)
				var d messageDocRead
				if json.Unmarshal(stdout.Bytes(), &d) != nil {
					d.Body = stdout.Bytes()
				}
				if files, _ := filepath.Glob(filepath.Join(j.dir, "out", "*")); len(files) == 1 {
					d.Body, _ = os.ReadFile(files[0])
				}
				if box := j.show(); string(d.Body) != "behind" || box.Dead != 1 || !strings.Contains(stderr, "no_key") {
					t.Errorf("got %q, and %+v is left", d.Body, box)
				}
			})
		})
	}
}

// Nothing may follow a body that is cut short on stdout, but the next run gets the messages behind it.
func TestRecvEndsAfterHalfABody(t *testing.T) {
	simulateJobs(t, nil, func(t *testing.T, j *jobs) {
		j.send(largeBody())
		j.send("behind")
		r, w := j.blockingPipe()
		recv := j.start(w, "recv", "jobs", "--follow")
		_, err := r.Read(make([]byte, 1))
		j.must(err)
		j.Inject(clienttest.Fault{On: clienttest.Piece, Code: client.CodeNoKey})
		go io.Copy(io.Discard, r)
		j.exits(recv, fail.ExitConflict)
		var stdout bytes.Buffer
		if j.exits(j.start(&stdout, "recv", "jobs"), 0); stdout.String() != "behind" {
			t.Errorf("got %d bytes", stdout.Len())
		}
	})
}

func TestScriptAnswersARequest(t *testing.T) {
	simulateJobs(t, nil, func(t *testing.T, j *jobs) {
		j.create("answers")
		var stdout bytes.Buffer
		ask := j.start(&stdout, "-q", "send", "jobs", "?", "--reply", "--reply-to", "answers")
		d := j.next(j.documents())
		if correlation, err := hex.DecodeString(d.Correlation); d.ReplyTo != "answers" || len(correlation) != 16 {
			t.Fatalf("%+v, %v", d, err)
		}
		j.exits(j.start(io.Discard, "send", d.ReplyTo, "!", "--correlation", d.Correlation), 0)
		if j.exits(ask, 0); stdout.String() != "!" {
			t.Errorf("the answer is %q", &stdout)
		}
	})
}

func TestReplyLooksBeforeSending(t *testing.T) {
	simulateJobs(t, nil, func(t *testing.T, j *jobs) {
		stderr := j.exits(j.start(io.Discard, "send", "jobs", "?", "--reply"), fail.ExitNotFound)
		if box := j.show(); box.Ready != 0 || !strings.Contains(stderr, "nothing was sent") {
			t.Errorf("%d messages are stored", box.Ready)
		}
	})
}

// Other messages in the mailbox for answers do not fail because an answer takes long.
func TestReplyKeepsOtherMessages(t *testing.T) {
	simulateJobs(t, nil, func(t *testing.T, j *jobs) {
		j.create("test", "lease=3s", "failures=1")
		_, err := j.owner.Send(t.Context(), "test", []byte("other"))
		j.must(err)
		ask := j.start(io.Discard, "send", "jobs", "?", "--reply", "--timeout", "5m")
		j.until("it is sent", func() bool { return j.show().Ready == 1 })
		time.Sleep(10 * time.Second)
		ask.interrupt()
		ask.wait()
		if box, err := j.owner.ShowMailbox(t.Context(), "test"); err != nil || box.Dead != 0 {
			t.Errorf("%+v, %v", box, err)
		}
	})
}

// A reply that does not come leaves the message stored, so the command must not suggest sending it again.
func TestReplyThatDoesNotCome(t *testing.T) {
	simulateJobs(t, nil, func(t *testing.T, j *jobs) {
		j.create("test")
		for _, tt := range []struct{ format, stdout, stderr string }{
			{"table", `(?m)^stored +seq 1 `,
				`(?s)the message is stored, but no reply arrived in time.*do not send it again`},
			{"json", `"kind":"Sent".*"seq":"2"`, `"code":"no_answer".*"outcome":"definite","retryable":false`},
		} {
			var stdout bytes.Buffer
			ask := j.start(&stdout, "--timeout", "1s", "-o", tt.format, "send", "jobs", "hello", "--reply")
			stderr := j.exits(ask, fail.ExitPartial)
			if !regexp.MustCompile(tt.stdout).Match(stdout.Bytes()) ||
				!regexp.MustCompile(tt.stderr).MatchString(stderr) {
				t.Errorf("stdout %q, stderr %q", &stdout, stderr)
			}
		}
	})
}
