package client

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/client/internal/errs"
	"github.com/sealmq/sealmq/client/internal/fixture"
	"github.com/sealmq/sealmq/client/internal/transport"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/wire"
)

const testPatience = 2500 * time.Millisecond

// impatient connects a service that does not wait for nodes that all refuse.
func impatient(t *testing.T, o Options) *Client {
	t.Helper()
	o.GiveUpRefused = testPatience
	c, err := Connect(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// If every node refuses the connection, each call gives up soon, and says so.
func TestGiveUpRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 3)
		bob := f.client(t, "bob")
		mustCreate(t, bob, "box")
		mustSend(t, bob, "box", "1")
		alice := impatient(t, f.options(t, "alice"))
		mustSend(t, alice, "box", "2")
		own := impatient(t, f.optionsFor("bob", bob.opts.Identity, bob.opts.KeyStore))
		ms, err := own.Receive(t.Context(), "box")
		if err != nil || len(ms) != 1 {
			t.Fatalf("%d messages, %v", len(ms), err)
		}
		for id := range f.nodes {
			f.setDown(id, true)
		}
		synctest.Wait()
		time.Sleep(time.Minute) // nobody tried to connect meanwhile, so this time does not count
		first := true
		for _, call := range []struct {
			name string
			do   func(context.Context) error
		}{
			{"connecting", func(ctx context.Context) error {
				o := f.options(t, "carol")
				o.GiveUpRefused = testPatience
				_, err := Connect(ctx, o)
				return err
			}},
			{"sending", func(ctx context.Context) error { _, err := alice.Send(ctx, "box", []byte("x")); return err }},
			{"showing", func(ctx context.Context) error { _, err := alice.ShowMailbox(ctx, "box"); return err }},
			{"status", func(ctx context.Context) error { _, err := admin.New(alice).Status(ctx); return err }},
			{"acking", func(ctx context.Context) error { return ms[0].Ack(ctx) }},
			{"receiving", func(ctx context.Context) error {
				_, err := own.Receive(ctx, "box", Wait(time.Second))
				return err
			}},
		} {
			began := time.Now()
			err := call.do(t.Context())
			e := asErrorOrNil(err)
			if e == nil || e.Code != CodeUnreachable || e.Outcome != Definite || !e.Retryable ||
				!strings.Contains(err.Error(), "every node refuses the connection") {
				t.Errorf("%s: %v", call.name, err)
			}
			d := time.Since(began)
			if d > 3*time.Second || first && d < testPatience {
				t.Errorf("%s: gave up after %v", call.name, d)
			}
			first = false
		}
		// A call whose context ends first returns the same error.
		ctx, stop := context.WithTimeout(t.Context(), time.Second)
		defer stop()
		carol := f.options(t, "carol")
		carol.GiveUpRefused = time.Minute
		if _, err := Connect(ctx, carol); !errs.Is(err, CodeUnreachable) {
			t.Errorf("at the deadline: %v", err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		_, err = Connect(ctx, carol)
		if !errors.Is(err, context.Canceled) {
			t.Errorf("interrupted: %v", err)
		}
	})
}

// A client that gives up when every node refuses still waits for nodes that come back in time, and for a cluster of
// which at least one node is there.
func TestFailoverIsRiddenOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 3)
		bob := f.client(t, "bob")
		mustCreate(t, bob, "box")
		alice := impatient(t, f.options(t, "alice"))
		mustSend(t, alice, "box", "1")
		set := func(down bool, ids ...string) {
			for _, id := range ids {
				f.setDown(id, down)
			}
		}
		set(true, "n1", "n2", "n3")
		time.AfterFunc(2*time.Second, func() { set(false, "n1", "n2", "n3") })
		mustSend(t, alice, "box", "2")
		// One node is left, and knows no leader.
		f.lead("")
		set(true, "n1", "n2")
		time.AfterFunc(20*time.Second, func() { set(false, "n1", "n2"); f.lead("n2") })
		mustSend(t, alice, "box", "3")
		// One node is left, and does not answer.
		set(true, "n1", "n2")
		f.onRequest(func(*fakeRequest) fault { return fault{silent: true} })
		_, err := alice.ShowMailbox(t.Context(), "box")
		if !errs.Is(err, CodeTimeout) {
			t.Errorf("with a silent node: %v", err)
		}
	})
}

// The error distinguishes nodes that answer but know no leader from nodes that are away.
func TestNoLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 3)
		alice, bob := pair(t, f)
		mustSend(t, alice, "box", "1")
		f.lead("")
		for name, call := range map[string]func() error{
			"sending":      func() error { _, err := alice.Send(t.Context(), "box", []byte("x")); return err },
			"receiving":    func() error { _, err := bob.Receive(t.Context(), "box"); return err },
			"showing":      func() error { _, err := bob.ShowMailbox(t.Context(), "box"); return err },
			"a first send": func() error { _, err := bob.Send(t.Context(), "box", []byte("x")); return err },
			"adding grants": func() error {
				spec := admin.GrantSpec{Subject: "x", Actions: "send", Resource: "y"}
				_, _, err := admin.New(bob).EnsureGrant(t.Context(), spec)
				return err
			},
		} {
			err := call()
			e := asErrorOrNil(err)
			if e == nil || e.Code != "not_leader" || e.Outcome != Definite ||
				!strings.Contains(e.Hint, "sealmq status") ||
				e.Detail != "no leader: a majority of the group's replicas is unreachable" ||
				strings.Contains(err.Error(), "last attempt") {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}

// A refusal names the right that the call needs, not the one that a node checked for an earlier request of the call.
func TestRefusalNamesTheRight(t *testing.T) {
	f := newFake(t, 1)
	alice, bob := pair(t, f)
	_ = bob
	f.onRequest(func(r *fakeRequest) fault {
		no := refuseWith(wire.CodePermissionDenied)
		no.Detail = "alice has no grant for send,stat"
		return fault{failure: no}
	})
	ctx := context.Background()
	for action, call := range map[string]func() error{
		"receive": func() error { _, err := alice.Receive(ctx, "box"); return err },
		"send":    func() error { _, err := alice.Send(ctx, "box", []byte("x")); return err },
		"manage":  func() error { return alice.DeleteMailbox(ctx, "box") },
	} {
		err := call()
		if e := asErrorOrNil(err); e == nil || e.Code != CodePermissionDenied ||
			e.Detail != "alice has no grant for "+action ||
			!strings.Contains(e.Hint, "grant add alice "+strings.Replace(action, "receive", "manage", 1)+" box") {
			t.Errorf("%s: %v", action, err)
		}
	}
	f.onRequest(func(r *fakeRequest) fault {
		return fault{failure: refuseWith(wire.CodePermissionDenied)}
	})
	_, err := alice.CreateMailbox(ctx, "another")
	if e := asErrorOrNil(err); e == nil || e.Detail != "alice has no grant for manage" {
		t.Errorf("creating: %v", err)
	}
}

// An operator, which can have no keys, creates no mailbox.
func TestMailboxWithoutRightToKeys(t *testing.T) {
	f := newFake(t, 1)
	id, err := envelope.NewIdentity("admin")
	if err != nil {
		t.Fatal(err)
	}
	keys, err := OpenKeyStore(keysInMemory(t))
	if err != nil {
		t.Fatal(err)
	}
	ctx := context.Background()
	operator := connect(t, f.optionsFor("operator/admin", id, keys))
	_, err = operator.CreateMailbox(ctx, "box")
	if e := asErrorOrNil(err); e == nil || e.Code != CodePermissionDenied || e.Outcome != Definite ||
		!strings.Contains(e.Detail, "keys") || !strings.Contains(e.Hint, "SERVICE_FILE mailbox create") {
		t.Errorf("%v", err)
	}
}

func TestCreatedMailboxesAreNamed(t *testing.T) {
	f := newFake(t, 1)
	bob := f.client(t, "bob")
	results, err := bob.CreateMailboxes(context.Background(), []string{"a", "b"})
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range results {
		m, err := bob.ShowMailbox(context.Background(), r.Name)
		if err != nil || m.ID != r.ID || m.Group != r.Group {
			t.Errorf("%+v, not %+v, %v", r, m, err)
		}
	}
}

// If something other than a node's client port listens at an address, the error does not say that the certificate was
// refused.
func TestSomethingElseListens(t *testing.T) {
	f := newFake(t, 1)
	listen := func(c *tls.Config) string {
		l, err := tls.Listen("tcp", "127.0.0.1:0", c)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { l.Close() })
		go func() {
			for {
				c, err := l.Accept()
				if err != nil {
					return
				}
				go func() {
					defer c.Close()
					c.(*tls.Conn).Handshake()
					c.Read(make([]byte, 1))
				}()
			}
		}()
		return l.Addr().String()
	}
	other := f.nodes["n1"].config.Clone()
	other.NextProtos = []string{"h2"}
	strangers := f.nodes["n1"].config.Clone()
	strangers.ClientCAs = fixture.NewCA(f.id).Pool
	for _, tt := range []struct {
		name, address string
		code          Code
		says          string
	}{
		{"another protocol", listen(other), CodeConfig, "is not the client port of a node"},
		{"another authority", listen(strangers), CodeUnauthenticated, "refused the client's certificate"},
	} {
		o := f.options(t, "alice")
		o.Nodes, o.Dial = map[string]string{"n1": tt.address}, nil
		_, err := Connect(context.Background(), o)
		if !errs.Is(err, tt.code) || !strings.Contains(err.Error(), tt.says) || errs.As(err).Hint == "" {
			t.Errorf("%s: %v", tt.name, err)
		}
	}
}

func TestCertificateIsMissing(t *testing.T) {
	dir := t.TempDir()
	cert, key := filepath.Join(dir, certificateFile), filepath.Join(dir, keyFile)
	_, err := transport.CertificateFiles(cert, key)
	if e := asErrorOrNil(err); e == nil || e.Code != CodeConfig || !strings.Contains(e.Hint, "sealmq service add") {
		t.Errorf("without both: %v", err)
	}
	if err := os.WriteFile(key, []byte("key"), 0o600); err != nil {
		t.Fatal(err)
	}
	_, err = transport.CertificateFiles(cert, key)
	if e := asErrorOrNil(err); e == nil || !strings.Contains(e.Hint, "sealmq id sign") ||
		!strings.Contains(e.Detail, cert) {
		t.Errorf("before it was signed: %v", err)
	}
}

// Errors say what to do next.
func TestAdvice(t *testing.T) {
	f := newFake(t, 1)
	alice, bob := pair(t, f)
	ctx := context.Background()
	for _, tt := range []struct{ subject, resource, says string }{
		{"", "box", `the subject ""`}, {"x y", "box", `the subject "x y"`}, {"x", "NO", `the resource "NO"`},
	} {
		spec := admin.GrantSpec{Subject: tt.subject, Actions: "send", Resource: tt.resource}
		_, _, err := admin.New(alice).EnsureGrant(ctx, spec)
		if !errs.Is(err, CodeBadRequest) || !strings.Contains(err.Error(), tt.says) || errs.As(err).Hint == "" {
			t.Errorf("%v", err)
		}
	}
	if _, err := ParseHandle("h1.x"); !errs.Is(err, CodeBadRequest) ||
		!strings.Contains(errs.As(err).Hint, "recv --ack=false") {
		t.Errorf("%v", err)
	}
	mustSend(t, alice, "box", "1")
	ms, err := bob.Receive(ctx, "box")
	if err != nil || len(ms) != 1 {
		t.Fatal(err)
	}
	if err := ms[0].Nack(ctx); err != nil {
		t.Fatal(err)
	}
	if err := ms[0].Ack(ctx); !errs.Is(err, CodeLeaseLost) || strings.Contains(errs.As(err).Hint, "another receiver") {
		t.Errorf("%v", err)
	}
	p := NewPins()
	if _, err := p.Accept("box"); !errors.Is(err, ErrNotOffered) {
		t.Errorf("%v", err)
	}
	if _, err := bob.CreateMailbox(ctx, "box"); !errs.Is(err, CodeExists) ||
		!strings.Contains(err.Error(), "already exists") {
		t.Errorf("%v", err)
	}
}

// Messages that Receive refuses are back in the mailbox before it returns, because its caller may close the client
// then.
func TestRefusedIsGivenBackFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake(t, 1)
		alice, bob := pair(t, f)
		mustSend(t, alice, "box", "1")
		wantTrust(t, bob, TrustNew)
		again := f.client(t, "alice")
		mustSend(t, again, "box", "2")
		f.onRequest(func(r *fakeRequest) fault {
			if r.t == wire.TypeNack {
				time.Sleep(50 * time.Millisecond)
			}
			return fault{}
		})
		_, err := bob.Receive(t.Context(), "box")
		if !errs.Is(err, CodeKeyChanged) {
			t.Fatal(err)
		}
		if state, _, _ := f.state("box", 2); state != stateDelayed {
			t.Errorf("state %d", state)
		}
	})
}

func TestRequestThatAnOlderNodeDoesNotKnow(t *testing.T) {
	e := errs.FromFailure(&wire.Failure{Code: wire.CodeUnsupported, Detail: "this node does not serve type_107"})
	if text := e.Error(); !strings.Contains(text, "older version") || !strings.Contains(text, "backup_status") ||
		!strings.Contains(e.Hint, "sealmq doctor") {
		t.Error(text)
	}
}

func TestEveryCodeHasAConstantAndIs(t *testing.T) {
	source := string(surely(os.ReadFile("error.go")))
	for _, line := range regexp.MustCompile(`Code\w+ +Code = ".*"`).FindAllString(
		string(surely(os.ReadFile("internal/errs/errs.go"))), -1) {
		if !regexp.MustCompile(strings.Join(strings.Fields(line), " +")).MatchString(source) {
			t.Errorf("only package errs has %s", line)
		}
	}
	for code := wire.CodeOK + 1; int(code) < wire.Codes(); code++ {
		if !strings.Contains(source, fmt.Sprintf(" Code = %q", code)) {
			t.Errorf("%v has no constant", code)
		}
		err := fmt.Errorf("wrapped: %w", errs.Ended(context.Canceled, errs.FromCode(code, 0, ""), false))
		if !errors.Is(err, Code(code.String())) || !errors.Is(err, context.Canceled) || errors.Is(err, CodeClosed) {
			t.Errorf("errors.Is is wrong about %v", err)
		}
	}
}
