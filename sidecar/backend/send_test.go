package backend

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/wire"
)

func TestSending(t *testing.T) {
	b := newBench(t, clienttest.Options{})

	b.run("gaps", func(b bench, box string) {
		keyed := func(key string, body []byte) Outgoing {
			return Outgoing{body, []client.SendOption{client.OrderKey(key)}}
		}
		results := b.SendBatch(b.Context(), box, []Outgoing{
			keyed("a", make([]byte, wire.BodyBytes+1)), keyed("b", []byte("b1")), keyed("a", []byte("a2")),
		})
		b.fails(client.CodeTooLarge, results[0].Err)
		b.ok(results[1].Err)
		b.fails(client.CodePredecessorFailed, results[2].Err)
		b.ok(b.SendBatch(b.Context(), box, []Outgoing{keyed("a", []byte("a1"))})[0].Err) // with the same sender
		b.take(box, "b1", 1)
		b.take(box, "a1", 1)
	})

	b.run("full", func(b bench, box string) {
		b.post(box, "only")
		_, err := b.Send(b.Context(), box, nil)
		b.fails(client.CodeFull, err)
		b.fails(client.CodeFull, b.SendBatch(b.Context(), box, make([]Outgoing, 1))[0].Err)
	}, client.MaxMessagesSetting(1))

	b.run("uploads", func(b bench, box string) {
		for _, size := range []int{0, smallBytes + 1, wire.BodyBytes + 1} {
			body := strings.Repeat("x", size)
			for _, length := range []int64{int64(size), -1} {
				_, err := b.Upload(b.Context(), box, strings.NewReader(body), length)
				b.ok(err)
				d, err := b.Receive(b.Context(), box, Poll{})
				b.ok(err)
				if d.Done(nil); b.read(d.Handles[0]) != body {
					b.Errorf("the body of %d bytes differs", size)
				}
				b.ok(b.Ack(b.Context(), d.Handles...)...)
				cut := io.MultiReader(strings.NewReader(body), iotest.ErrReader(io.ErrUnexpectedEOF))
				if length >= 0 {
					length++
				}
				_, err = b.Upload(b.Context(), box, cut, length)
				b.fails(client.CodeBadRequest, err)
			}
		}
		if shown := b.show(box); shown.Ready != 0 {
			b.Errorf("%d truncated bodies were stored", shown.Ready)
		}
	}, client.OpensSetting(client.OpensLarge))
}

func TestMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		memory, _ := newBudget(DefaultMemory, time.Minute)
		b := bench{T: t, Backend: &Backend{memory: memory}}
		var releases []func()
		for range 50 {
			if release, err := memory.stream(t.Context()); err == nil {
				releases = append(releases, release)
			} else {
				b.fails(client.CodeOverloaded, err)
			}
		}
		if len(releases) != 5 {
			t.Errorf("%d streams run at once", len(releases))
		}
		release, err := b.Reserve(t.Context(), 1<<62) // streams leave space for any body
		b.ok(err)
		releases = append(releases, release, release)

		read := func(size, length int) ([]byte, error) {
			body, release, err := b.ReadBody(t.Context(), bytes.NewReader(make([]byte, size)), int64(length), 2<<20)
			release()
			return body, err
		}
		for _, length := range []int{2 << 20, -1} {
			_, err = read(2<<20, length)
			b.fails(client.CodeOverloaded, err)
			_, err = read(smallBytes, min(length, smallBytes))
			b.ok(err)
		}
		for _, release := range releases {
			release()
		}
		for _, c := range []struct {
			size, length int
			want         string
		}{
			{2 << 20, -1, "2097152 <nil>"}, {2<<20 + 1, -1, "0 too_large"}, {0, 2<<20 + 1, "0 too_large"},
			{1 << 20, 2 << 20, "0 bad_request"},
		} {
			if body, err := read(c.size, c.length); !strings.HasPrefix(fmt.Sprint(len(body), " ", err), c.want) {
				t.Errorf("%+v: %d bytes, %v", c, len(body), err)
			}
		}
		if used := memory.used.Load(); used != 0 {
			t.Errorf("%d bytes are still in use", used)
		}
	})
}
