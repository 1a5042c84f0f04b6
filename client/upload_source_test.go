package client

import (
	"archive/tar"
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// uploadingClient returns a client whose cluster has the mailbox box, and takes bodies of up to 4096 bytes.
func uploadingClient(t *testing.T) *Client {
	f := newFake(t, 1)
	f.limits.BodyBytes = 4096
	pair(t, f)
	return connect(t, f.options(t, "carol"))
}

func numberedLines(n int) (body []byte) {
	for i := range n {
		body = fmt.Appendf(body, "%09d\n", i)
	}
	return body
}

func TestRetriedUploadStoresNoRemainder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := uploadingClient(t)
		for _, body := range [][]byte{numberedLines(30), numberedLines(600), make([]byte, 8193)} {
			for _, r := range []io.Reader{
				bytes.NewBuffer(body), bufio.NewReader(bytes.NewReader(body)), io.MultiReader(bytes.NewReader(body)),
				io.NopCloser(bytes.NewReader(body)),
			} {
				c.SendReader(t.Context(), "missing", r)
				for range 3 {
					sent, err := c.SendReader(t.Context(), "box", r)
					if !errors.Is(err, CodeBadRequest) || !strings.Contains(err.Error(), "Open the body again") {
						t.Errorf("%T: %d of %d bytes, and %v", r, sent.Bytes, len(body), err)
					}
				}
			}
		}
	})
}

func TestReaderIsUsableAfterAFailedUpload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, body := uploadingClient(t), numberedLines(600)
		retry := func(r io.Reader, prepare func(), want int64) {
			t.Helper()
			if _, err := c.SendReader(t.Context(), "missing", r); !errors.Is(err, CodeNotFound) {
				t.Fatal(err)
			}
			prepare()
			if sent, err := c.SendReader(t.Context(), "box", r); err != nil || sent.Bytes != want {
				t.Errorf("%T: %d of %d bytes, and %v", r, sent.Bytes, want, err)
			}
		}
		retry(io.MultiReader(), func() {}, 0)
		file := bytes.NewReader(body)
		file.Seek(5000, io.SeekStart)
		retry(file, func() {}, 1000)
		file.Reset(body)
		retry(io.TeeReader(file, io.Discard), func() { file.Reset(body[:4096]) }, 4096)
		pooled := bufio.NewReader(bytes.NewReader(body))
		retry(pooled, func() { pooled.Reset(strings.NewReader("next")) }, 4)
		buffer := bytes.NewBuffer(bytes.Clone(body))
		retry(buffer, func() {
			buffer.Reset()
			buffer.WriteString("next")
		}, 4)

		packer := tar.NewWriter(buffer)
		for _, size := range []int64{6000, 7} {
			packer.WriteHeader(&tar.Header{Name: "entry", Size: size})
			packer.Write(body[:size])
		}
		archive := tar.NewReader(buffer)
		archive.Next()
		retry(archive, func() { archive.Next() }, 7)
	})
}

func TestUploadFromAStalledPipeTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := uploadingClient(t)
		r, w := io.Pipe()
		defer time.AfterFunc(time.Minute, func() { w.Close() }).Stop()
		defer r.Close()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		began := time.Now()
		if _, err := c.SendReader(ctx, "box", r); !errors.Is(err, CodeTimeout) || time.Since(began) > 2*time.Second {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}
