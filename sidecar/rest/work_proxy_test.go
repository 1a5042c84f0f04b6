package rest_test

import (
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client/clienttest"
	"github.com/sealmq/sealmq/internal/sys/network"
	"github.com/sealmq/sealmq/test/sim/bubble"
	"github.com/sealmq/sealmq/test/sim/simnet"
)

// startImpatientProxy returns the URL of a proxy that closes a connection if the server is silent for some time.
func startImpatientProxy(t *testing.T, url string, patience time.Duration) string {
	listener, err := network.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	t.Cleanup(func() { listener.Close() })
	running.Go(func() {
		for {
			front, err := listener.Accept()
			if err != nil {
				return
			}
			back, err := network.Dial(t.Context(), strings.TrimPrefix(url, "http://"))
			if err != nil {
				front.Close()
				continue
			}
			running.Go(func() { relay(front, back, patience) })
			running.Go(func() { relay(back, front, 24*time.Hour) })
		}
	})
	return "http://" + listener.Addr().String()
}

// relay copies from one connection to another, and closes both if nothing arrives for some time.
func relay(to, from net.Conn, patience time.Duration) {
	defer to.Close()
	defer from.Close()
	buffer := make([]byte, 4096)
	for {
		from.SetReadDeadline(time.Now().Add(patience))
		n, err := from.Read(buffer)
		if err != nil {
			return
		}
		to.Write(buffer[:n])
	}
}

func TestLongJobSurvivesAProxy(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		simnet.New(t, simnet.Options{})
		s := start(t, clienttest.Start(t), "billing")
		s.URL = startImpatientProxy(t, s.URL, 15*time.Second)
		s.create("long", "")
		w := s.work("long", "")
		time.Sleep(time.Minute) // An idle worker keeps its connection too.
		s.send("long", "")
		job := w.next("Job")
		time.Sleep(2 * time.Minute)
		equal(t, "ignored results", w.finish(200, job, `"verdict":"done"`).Ignored, 0)
		w.call(200, w.path+"/stop", "")
		equal(t, "the error", w.next("WorkerEnded").Error, nil)
		box := s.show("long")
		equal(t, "the messages that are left", box.Ready+box.Leased+box.Delayed, 0)
	})
}
