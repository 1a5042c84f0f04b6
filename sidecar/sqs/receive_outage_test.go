package sqs_test

import (
	"testing"
	"time"

	"github.com/sealmq/sealmq/sidecar"
)

func failingFast(c *sidecar.Config)  { c.OutageTimeout = sidecar.DefaultOutageTimeout }
func failOnOutage(c *sidecar.Config) { c.SQSFailOnOutage = true }

// wantTime fails the test unless call takes from least to most.
func wantTime(t *testing.T, least, most time.Duration, call func()) {
	t.Helper()
	began := time.Now()
	call()
	if took := time.Since(began); took < least || took > most {
		t.Errorf("it took %v, want %v to %v", took, least, most)
	}
}

func TestLongPollKeepsItsWaitInAnOutage(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		s, url := w.sidecar("shop", failingFast, failOnOutage), w.create("jobs", "ReceiveMessageWaitTimeSeconds", "5")
		s.expect("", url)
		w.send(url, "waiting")
		w.cluster.Kill(w.cluster.Nodes()...)
		time.Sleep(time.Minute)
		for wait, request := range map[time.Duration]obj{
			0: with(url, "WaitTimeSeconds", 0), 5: with(url), 20: with(url, "WaitTimeSeconds", 20),
		} {
			wantTime(t, wait*time.Second, (wait+1)*time.Second, func() {
				s.fails("ServiceUnavailable", "ReceiveMessage", request)
			})
		}
		revived := make(chan struct{})
		time.AfterFunc(time.Second, func() {
			defer close(revived)
			w.cluster.Revive()
		})
		s.expect("waiting", url, "WaitTimeSeconds", 20)
		<-revived // The message can arrive before Revive has seen the node ready.
	})
}

func TestOutageFailsSendsAtOnceUnlessTheirOwnTimeoutsStay(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		s := w.sidecar("shop", failingFast, func(c *sidecar.Config) { c.OwnTimeoutsStay = true })
		url := s.create("jobs")
		w.cluster.Kill(w.cluster.Nodes()...)
		time.Sleep(time.Minute)
		wantTime(t, 0, time.Second, func() {
			s.fails("ServiceUnavailable", "SendMessage", with(url, "MessageBody", "a"))
		})
		wantTime(t, 40*time.Second, 41*time.Second, func() {
			s.Do("POST", "/v1/mailboxes/jobs/messages?timeout=40s", nil)
		})
	})
}

func TestLongPollEndsEmptyInAnOutage(t *testing.T) {
	for name, changes := range map[string][]func(*sidecar.Config){"patient": nil, "failing fast": {failingFast}} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				s, url := w.sidecar("shop", changes...), w.create("jobs")
				s.fails("QueueDoesNotExist", "ReceiveMessage", with(url+"2", "WaitTimeSeconds", 10))
				time.AfterFunc(time.Second, func() { w.cluster.Kill(w.cluster.Nodes()...) })
				for range 6 {
					wantTime(t, 10*time.Second, 13*time.Second, func() { s.expect("", url, "WaitTimeSeconds", 10) })
				}
				s.fails("ServiceUnavailable", "ReceiveMessage", with(url, "WaitTimeSeconds", 0))
				w.cluster.Revive()
				w.send(url, "after")
				s.expect("after", url, "WaitTimeSeconds", 20)

				s.Backend().Drain()
				wantTime(t, time.Second, 2*time.Second, func() { s.expect("", url, "WaitTimeSeconds", 10) })
			})
		})
	}
}
