package ops

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/manage/fail"
)

// streamed is a cluster with an audited mailbox, and the files of its export.
type streamed struct {
	t        *testing.T
	cluster  *clienttest.Cluster
	owner    *client.Client
	headFile string
	out      bytes.Buffer
}

func newStreamed(t *testing.T, nodes int) *streamed {
	s := &streamed{t: t, headFile: filepath.Join(t.TempDir(), "head")}
	s.cluster = clienttest.StartWith(t, clienttest.Options{Nodes: nodes})
	s.owner = s.cluster.Client("shop")
	_, err := s.owner.CreateMailbox(t.Context(), "shop", client.With(client.AuditSetting(true)))
	s.must(err)
	return s
}

func (s *streamed) must(err error) {
	if s.t.Helper(); err != nil {
		s.t.Fatal(err)
	}
}

func (s *streamed) send() {
	_, err := s.owner.Send(s.t.Context(), "shop", nil)
	s.must(err)
}

// run exports what is new. written is called after each block.
func (s *streamed) run(ctx context.Context, follow bool, written func() error) error {
	stream := &AuditStream{HeadFile: s.headFile, Follow: follow, Write: func(lines []byte) error {
		s.out.Write(lines)
		return written()
	}}
	e := Env{Timeout: time.Minute, Say: func(string, ...any) {}, Step: func(string, ...any) {}}
	log, err := OpenAudit(ctx, e, s.cluster.Admin())
	s.must(err)
	groups, err := OpenAccess(ctx, e, s.cluster.Admin())
	s.must(errors.Join(err, stream.Load()))
	return stream.Run(ctx, append([]*AuditReader{log}, groups...))
}

func (s *streamed) sends() int { return strings.Count(s.out.String(), `"act":"send"`) }

func (s *streamed) verify(file string) error {
	var v AuditVerifier
	head, err := os.ReadFile(s.headFile)
	s.must(errors.Join(err, v.Saved.Set(string(head))))
	return v.VerifyExport(strings.NewReader(file))
}

func noError() error { return nil }

// A crash or a full disk can end a block anywhere, even after its last byte. The head is then not saved.
func TestStreamResumesAfterACrash(t *testing.T) {
	s, crash := newStreamed(t, 1), errors.New("crash")
	s.send()
	s.must(s.run(t.Context(), false, noError))
	s.send()
	s.send()
	err := s.run(t.Context(), false, func() error {
		if s.sends() > 1 {
			return crash
		}
		return nil
	})
	before := s.out.String()
	s.out.Reset()
	s.send()
	if s.must(s.run(t.Context(), false, noError)); err != crash || s.sends() != 3 {
		t.Fatalf("%d sends are repeated or new, after %v", s.sends(), err)
	}
	for end := strings.Index(before, `{"kind":"AccessRecord","group":1,"number":2`); end <= len(before); end++ {
		if err := s.verify(before[:end] + s.out.String()); err != nil {
			t.Fatalf("after %q: %v", before[:end], err)
		}
	}
	if s.verify(before+s.out.String()+`{"kind"`) == nil {
		t.Error("a file that ends with a torn line is accepted")
	}
}

func TestStreamFollowsThroughAFailover(t *testing.T) {
	s := newStreamed(t, 3)
	ctx, stop := context.WithCancel(t.Context())
	sends, ended := make(chan int), make(chan error, 1)
	go func() {
		ended <- s.run(ctx, true, func() error {
			select {
			case sends <- s.sends():
			case <-ctx.Done():
			}
			return nil
		})
	}()
	for want := 1; want <= 2; want++ {
		s.send()
		for got := 0; got < want; {
			select {
			case got = <-sends:
			case err := <-ended:
				t.Fatal(err)
			}
		}
		if want == 1 {
			s.cluster.Failover()
		}
	}
	if stop(); <-ended != nil || s.sends() != 2 {
		t.Errorf("%d sends", s.sends())
	}
	s.must(s.verify(s.out.String()))
}

func TestStreamNoticesTampering(t *testing.T) {
	s := newStreamed(t, 1)
	for range 3 {
		s.send()
		s.must(s.run(t.Context(), false, noError))
	}
	lines := slices.Collect(strings.Lines(s.out.String()))
	for i, line := range lines {
		if !strings.Contains(line, `"AccessRecord"`) {
			continue
		}
		for what, changed := range map[string][]string{
			"changed":                {strings.Replace(line, "shop", "shoq", 1), lines[i+1]},
			"moved to another group": {strings.Replace(line, `"group":`, `"group":1`, 1), lines[i+1]},
			"removed":                {lines[i+1]},
			"cut off":                {line[:20] + "\n", lines[i+1]},
			"removed with its head":  nil,
		} {
			err := s.verify(strings.Join(slices.Concat(lines[:i], changed, lines[i+2:]), ""))
			if first := strings.Contains(line, `"number":1,`); first && changed == nil {
				continue // An export may begin anywhere.
			} else if err == nil || fail.Explain(err).Exit != fail.ExitIntegrity {
				t.Errorf("line %d is %s: %v", i+1, what, err)
			}
		}
	}

	// The cluster's chain must continue from the saved head.
	head, err := os.ReadFile(s.headFile)
	s.must(err)
	at := bytes.Index(head, []byte("/3:")) + 3
	copy(head[at:], "00000000")
	s.must(os.WriteFile(s.headFile, head, 0o600))
	if err := s.run(t.Context(), true, noError); err == nil || fail.Explain(err).Exit != fail.ExitIntegrity {
		t.Errorf("with another head: %v", err)
	}
}
