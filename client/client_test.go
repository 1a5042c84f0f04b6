package client

import (
	"bytes"
	"context"
	"log/slog"
	"math"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/client/internal/errs"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// panicOf returns the value that a call panics with, or nil if it does not panic.
func panicOf(f func()) (v any) {
	defer func() { v = recover() }()
	f()
	return nil
}

// A call with a missing argument returns an error and does not panic.
func TestSenselessCallsAreErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		alice, bob := pair(t, f)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		send := func(ctx context.Context, c *Client, opts ...SendOption) func() error {
			return func() error {
				_, err := c.Send(ctx, "box", []byte("x"), opts...)
				return err
			}
		}
		var noContext context.Context
		for name, tt := range map[string]struct {
			call func() error
			want Code // "" for no error
		}{
			"an option that is nil": {send(ctx, alice, nil), ""},
			"no context":            {send(noContext, alice), CodeConfig},
			"no client":             {send(ctx, nil), CodeClosed},
			"an empty client":       {send(ctx, new(Client)), CodeClosed},
			"a message that is nil": {func() error { return bob.AckAll(ctx, nil)[0] }, CodeConfig},
			"a message of nobody":   {func() error { return new(Message).Ack(ctx) }, CodeConfig},
			"no handler":            {func() error { return bob.Subscribe(ctx, "box", nil) }, CodeConfig},
		} {
			var err error
			if v := panicOf(func() { err = tt.call() }); v != nil {
				t.Errorf("%s: panic: %v", name, v)
			} else if (tt.want != "" || err != nil) && !errs.Is(err, tt.want) {
				t.Errorf("%s: %v, not %q", name, err, tt.want)
			}
		}
		for name, c := range map[string]*Client{"no client": nil, "an empty client": new(Client)} {
			if v := panicOf(func() { c.Close() }); v != nil {
				t.Errorf("closing %s: panic: %v", name, v)
			}
		}
	})
}

// callEach calls every method of v with ctx, v itself, the name "box" and zero values, and runs the lists among the
// results.
func callEach(t *testing.T, what string, v any, ctx context.Context) {
	value := reflect.ValueOf(v)
	for method := range value.Type().Methods() {
		call, args := value.Method(method.Index), []reflect.Value{}
		for in := range call.Type().Ins() {
			if call.Type().IsVariadic() && len(args) == call.Type().NumIn()-1 {
				in = in.Elem()
			}
			arg := reflect.Zero(in)
			for _, given := range []any{ctx, v, "box"} {
				if given != nil && reflect.TypeOf(given).AssignableTo(in) {
					arg = reflect.ValueOf(given)
				}
			}
			args = append(args, arg)
		}
		if p := panicOf(func() {
			if out := call.Call(args); len(out) == 1 && out[0].Type().CanSeq2() && out[0].Kind() == reflect.Func {
				for range out[0].Seq2() {
				}
			}
		}); p != nil {
			t.Errorf("%s: %s: panic: %v", what, method.Name, p)
		}
	}
}

func TestNoMethodPanicsForWhatIsMissing(t *testing.T) {
	withPair(t, func(t *testing.T, _ *fakeCluster, alice, bob *Client) {
		mustSend(t, alice, "box", "x")
		callEach(t, "a received message without a context", receiveBody(t, bob, "x"), nil)
		callEach(t, "a message of nobody", &Message{ReplyTo: "box"}, t.Context())
		callEach(t, "a sender without a context", alice.Sender("box"), nil)
		callEach(t, "no client", (*Client)(nil), t.Context())
		callEach(t, "an empty client", new(Client), t.Context())
		callEach(t, "no context", bob, nil)
		callEach(t, "an operator without a connection", admin.New(nil), t.Context())
		callEach(t, "an operator without a client", admin.New((*Client)(nil)), t.Context())
		callEach(t, "an operator without a context", admin.New(bob), nil)
	})
}

// Receive does not mistake the longest possible wait for one that is over.
func TestReceiveWaitsForEver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		alice, bob := pair(t, f)
		sent := make(chan struct{})
		time.AfterFunc(5*time.Minute, func() {
			mustSend(t, alice, "box", "late")
			close(sent)
		})
		if ms, err := bob.Receive(t.Context(), "box", Wait(math.MaxInt64)); err != nil || len(ms) != 1 {
			t.Errorf("%d messages, %v", len(ms), err)
		}
		<-sent
	})
}

// An empty key is refused. Otherwise all messages of a program that forgot to set its keys would count as the same
// message.
func TestEmptyKeyIsRefused(t *testing.T) {
	f := newFake(t, 1)
	alice, _ := pair(t, f)
	huge := Key(strings.Repeat("k", maxKeyBytes+1))
	if _, err := alice.Send(t.Context(), "box", []byte("x"), huge); !errs.Is(err, CodeBadRequest) {
		t.Errorf("a huge key: %v", err)
	}
	if _, err := alice.Send(t.Context(), "box", []byte("x"), Key("")); !errs.Is(err, CodeBadRequest) {
		t.Errorf("%v", err)
	}
}

// The client's log names no sender and no mailbox, even where it says why a message was not shown.
func TestLogNamesNobody(t *testing.T) {
	f := newFake(t, 1)
	alice := f.client(t, "alice")
	var log bytes.Buffer
	o := f.options(t, "bob")
	o.Logger = slog.New(slog.NewTextHandler(&log, nil))
	bob := connect(t, o)
	mustCreate(t, bob, "private")
	bob.opts.Pins.Check("alice", key(9))
	mustSend(t, alice, "private", "x")
	bob.Receive(t.Context(), "private")
	bob.Close() // it logs nothing any more
	if !strings.Contains(log.String(), "refused a message") {
		t.Errorf("the log says nothing of the message: %s", &log)
	}
	for _, name := range []string{"alice", "private"} {
		if strings.Contains(log.String(), name) {
			t.Errorf("the log names %s: %s", name, &log)
		}
	}
}
