package bench

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptrace"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/sealmq/sealmq/internal/sys/beat"
)

// SidecarMemory is the resident memory of one sidecar process during one load.
type SidecarMemory struct {
	Load      string  `json:"load"`                 // idle, mailboxes, polls, upload or download
	Mailboxes int     `json:"mailboxes,omitempty"`  // that had a message each
	Polls     int     `json:"polls,omitempty"`      // long polls that waited at the same time
	BodyBytes int64   `json:"body_bytes,omitempty"` // of the one message
	PeakBytes int64   `json:"peak_rss_bytes"`
	Seconds   float64 `json:"seconds"`
}

const (
	// sampleEvery is how often the memory of a sidecar is read.
	sampleEvery = 10 * time.Millisecond
	// pollRounds is how often the long polls are repeated, to show whether they leave anything behind.
	pollRounds = 3
	// smallerBody divides the size of the large body for a first transfer, to show whether memory follows the size.
	smallerBody = 8
)

// Memory measures the receiving sidecar while it is idle, twice while it receives from o.Mailboxes mailboxes, and with
// o.Polls long polls. It then measures each sidecar while a body of o.LargeBody bytes passes through it. The report has
// only the settings and the machine.
func (s *Sidecars) Memory(ctx context.Context, o Options) (_ *Report, all []SidecarMemory, err error) {
	t := newSidecarTarget(s)
	defer t.Close()
	mailbox := sealmqMailbox(0)
	if err := t.receiving.create(ctx, mailbox, `{"opens":"large"}`); err != nil {
		return nil, nil, err
	}
	stop, err := o.measuring()
	if err != nil {
		return nil, nil, err
	}
	measure := func(m SidecarMemory, of *caller, load func() error) {
		if err != nil {
			return
		}
		o.Progress("memory: %s", m.Load)
		began := time.Now()
		m.PeakBytes, err = peakDuring([]int{of.PID}, load)
		m.Seconds = time.Since(began).Seconds()
		all = append(all, m)
	}
	measure(SidecarMemory{Load: "idle"}, t.receiving, func() error { return t.poll(ctx, mailbox, 1, o.Size, 0) })
	for round := 0; round < 2 && err == nil; round++ {
		err = t.fillMailboxes(ctx, o.Mailboxes, o.Size, round == 0)
		measure(SidecarMemory{Load: "mailboxes", Mailboxes: o.Mailboxes}, t.receiving, func() error {
			return t.drainMailboxes(ctx, o.Mailboxes)
		})
	}
	for range pollRounds {
		measure(SidecarMemory{Load: "polls", Polls: o.Polls}, t.receiving, func() error {
			return t.poll(ctx, mailbox, o.Polls, o.Size, o.Duration)
		})
	}
	for _, size := range []int64{o.LargeBody / smallerBody, o.LargeBody} {
		var sum uint32
		measure(SidecarMemory{Load: "upload", BodyBytes: size}, t.sending, func() (err error) {
			sum, err = t.upload(ctx, mailbox, size, o.Seed)
			return err
		})
		measure(SidecarMemory{Load: "download", BodyBytes: size}, t.receiving, func() error {
			return t.download(ctx, mailbox, size, sum)
		})
	}
	return newReport("memory", o), all, errors.Join(err, stop())
}

// manyPrefix begins the names of the mailboxes of the load "mailboxes".
const manyPrefix = "bench.many."

// fillMailboxes sends one message to each of n mailboxes. The sending sidecar creates them, so that the other has not
// seen them before.
func (t *sidecarTarget) fillMailboxes(ctx context.Context, n, size int, creates bool) error {
	sends, ctx := errgroup.WithContext(ctx)
	sends.SetLimit(callers)
	for i := 0; i < n && ctx.Err() == nil; i++ {
		sends.Go(func() error {
			name := fmt.Sprint(manyPrefix, i)
			if creates {
				if err := t.sending.create(ctx, name, "{}"); err != nil {
					return err
				}
			}
			return t.api.send(ctx, name, [][]byte{make([]byte, size)})
		})
	}
	return sends.Wait()
}

// drainMailboxes receives and acknowledges the messages of fillMailboxes by a pattern.
func (t *sidecarTarget) drainMailboxes(ctx context.Context, n int) error {
	for n > 0 {
		got, err := t.api.receive(ctx, manyPrefix+"*", min(n, 100))
		if err != nil {
			return err
		} else if len(got) == 0 {
			return fmt.Errorf("the messages of %d mailboxes have not arrived", n)
		}
		if err := t.api.ack(ctx, "", got); err != nil {
			return err
		}
		n -= len(got)
	}
	return nil
}

// poll keeps n long polls waiting for hold, and then sends n messages. It returns when each poll has received and
// acknowledged a different one.
func (t *sidecarTarget) poll(ctx context.Context, mailbox string, n, size int, hold time.Duration) error {
	ctx, cancel := context.WithTimeoutCause(ctx, hold+patience,
		fmt.Errorf("not all long polls got a message within %v", patience))
	defer cancel()
	polls, running := errgroup.WithContext(ctx)
	id, arrived := rand.Uint32(), make([]atomic.Bool, n)
	var asked sync.WaitGroup
	asked.Add(n)
	for range n {
		polls.Go(func() (err error) {
			written := sync.OnceFunc(asked.Done)
			defer written()
			traced := httptrace.WithClientTrace(running, &httptrace.ClientTrace{
				WroteRequest: func(httptrace.WroteRequestInfo) { written() },
			})
			var got []Received
			for len(got) == 0 {
				if got, err = t.api.receive(traced, mailbox, 1); err != nil {
					return err
				}
			}
			s, err := readStamp(got[0].Body())
			if err != nil {
				return err
			}
			if s.load != id || arrived[s.sequence].Swap(true) {
				return errors.New("two long polls got the same message")
			}
			return t.api.ack(running, mailbox, got)
		})
	}
	polls.Go(func() error {
		asked.Wait()
		err := beat.Sleep(running, hold)
		for sent := 0; sent < n && err == nil; sent += SidecarBatch {
			bodies := make([][]byte, min(SidecarBatch, n-sent))
			for i := range bodies {
				bodies[i] = make([]byte, size)
				(&stamp{load: id, sequence: uint64(sent + i)}).put(bodies[i])
			}
			err = t.api.send(running, mailbox, bodies)
		}
		return err
	})
	if err := polls.Wait(); ctx.Err() == nil {
		return err
	}
	return context.Cause(ctx)
}

// upload sends a random body, and returns its checksum.
func (t *sidecarTarget) upload(ctx context.Context, mailbox string, size int64, seed uint64) (sum uint32, err error) {
	var key [32]byte
	binary.LittleEndian.PutUint64(key[:], seed)
	check := crc32.New(castagnoli)
	r, err := t.sending.request(ctx, http.MethodPost, "/v1/mailboxes/"+mailbox+"/messages", "",
		io.TeeReader(io.LimitReader(rand.NewChaCha8(key), size), check))
	if err != nil {
		return 0, err
	}
	r.ContentLength = size
	if err := t.sending.do(r, io.Discard); err != nil {
		return 0, err
	}
	return check.Sum32(), nil
}

// download receives a message, checks its body and acknowledges it.
func (t *sidecarTarget) download(ctx context.Context, mailbox string, size int64, sum uint32) error {
	var answer bytes.Buffer
	r, err := t.receiving.request(ctx, http.MethodPost, "/v1/mailboxes/"+mailbox+"/receive?wait=20s", "", nil)
	if err == nil {
		err = t.receiving.do(r, &answer)
	}
	if err != nil {
		return err
	}
	handles := members(answer.Bytes(), `"handle":"`)
	if len(handles) != 1 {
		return fmt.Errorf("the message of %d bytes did not arrive", size)
	}
	m, check := &sidecarMessage{handle: string(handles[0])}, crc32.New(castagnoli)
	if r, err = t.receiving.request(ctx, http.MethodGet, "/v1/messages/"+m.handle+"/body", "", nil); err == nil {
		err = t.receiving.do(r, check)
	}
	switch {
	case err != nil:
		return err
	case check.Sum32() != sum:
		return errTorn
	}
	return t.api.ack(ctx, mailbox, []Received{m})
}
