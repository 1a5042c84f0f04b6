package bench

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// batchSizes is a sidecarAPI that notes the size of each batch.
type batchSizes struct {
	sidecarAPI
	mu    sync.Mutex
	sizes []int
}

func (b *batchSizes) send(_ context.Context, _ string, bodies [][]byte) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.sizes = append(b.sizes, len(bodies))
	return nil
}

func TestSidecarSenderFillsItsBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		api := new(batchSizes)
		s, _ := (&sidecarTarget{api: api, batch: SidecarBatch, names: []string{"a", "b"}}).Sender(t.Context())
		var answered sync.WaitGroup
		for i := range 46 {
			answered.Add(1)
			s.Send(t.Context(), i%2, nil, "", func(error) { answered.Done() })
			time.Sleep(time.Millisecond)
		}
		if answered.Wait(); !slices.Equal(api.sizes, []int{10, 10, 10, 10, 3, 3}) {
			t.Error(api.sizes)
		}
	})
}

// A batch that has failed in part must end the run, or its messages would count as acknowledged.
func TestSidecarAPIsNoticePartialFailures(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch body, _ := io.ReadAll(r.Body); {
		case r.URL.Path != "/":
			w.WriteHeader(http.StatusMultiStatus)
		case bytes.Contains(body, []byte("/short")):
			io.WriteString(w, `{"Successful":[{"Id":"0"}]}`)
		default:
			io.WriteString(w, `{"Successful":[{"Id":"0"}],"Failed":[{"Id":"1","SenderFault":false}]}`)
		}
	}))
	defer server.Close()
	c := newCaller(Sidecar{URL: server.URL})
	defer c.CloseIdleConnections()
	for _, api := range []sidecarAPI{httpAPI{c, c}, sqsAPI{c, c, func(*http.Request, []byte) {}}} {
		for _, queue := range []string{"failed", "short"} {
			if api.send(t.Context(), queue, make([][]byte, 2)) == nil ||
				api.ack(t.Context(), queue, []Received{new(sidecarMessage), new(sidecarMessage)}) == nil {
				t.Errorf("%T: %s succeeds", api, queue)
			}
		}
	}
}
