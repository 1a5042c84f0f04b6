package main

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/clienttest"
)

// A webhook reaches the application once, although it came while nobody delivered, and was repeated a day later.
func TestRelay(t *testing.T) {
	cluster := clienttest.StartWith(t, clienttest.Options{NoGrants: true})
	cluster.Grant("app", "manage", mailbox)
	if err := setUp(t.Context(), cluster.Client("app")); err != nil {
		t.Fatal(err)
	}
	edge := routes(cluster.Client("edge"), "secret")
	post := func(id, body, secret string, want int) {
		t.Helper()
		r, w := httptest.NewRequest(http.MethodPost, "/hooks", strings.NewReader(body)), httptest.NewRecorder()
		r.Header.Set(idHeader, id)
		r.Header.Set(signatureHeader, signature(secret, []byte(body)))
		if edge.ServeHTTP(w, r); w.Code != want {
			t.Errorf("status %d, not %d", w.Code, want)
		}
	}
	post("1", "paid", "secret", http.StatusServiceUnavailable) // the right to send is missing
	cluster.Grant("edge", "send", mailbox)
	post("1", "paid", "secret", http.StatusAccepted)
	cluster.Advance(24 * time.Hour)
	post("1", "paid", "secret", http.StatusAccepted)
	post("1", "other", "secret", http.StatusConflict)
	post("", "paid", "secret", http.StatusBadRequest)
	post("2", "paid", "wrong", http.StatusUnauthorized)
	post("3", strings.Repeat("x", 1<<20+1), "secret", http.StatusRequestEntityTooLarge)

	got := make(chan string, 10)
	app := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		got <- r.Header.Get(idHeader) + " " + string(body)
	}))
	defer app.Close()
	ctx, stop := context.WithCancel(t.Context())
	o, ended := cluster.Identity("app"), make(chan error, 1)
	go func() { ended <- run(ctx, o, "deliver", app.URL) }()
	cluster.WaitIdle(mailbox)
	stop()
	if err := <-ended; err != nil || len(got) != 1 {
		t.Fatalf("%d webhooks arrived, %v", len(got), err)
	}
	if hook := <-got; hook != "1 paid" {
		t.Errorf("the application got %q", hook)
	}
}

func TestAnswersOfTheApplication(t *testing.T) {
	for status, want := range map[int]client.Verdict{
		204: client.VerdictDone, 302: client.VerdictFailed, 400: client.VerdictNeverAgain,
		404: client.VerdictFailed, 429: client.VerdictNotNow, 500: client.VerdictFailed,
	} {
		app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPost {
				w.Header().Set("Location", "/login")
				w.Header().Set("Retry-After", "60")
				w.WriteHeader(status)
			}
		}))
		r := clienttest.Handle(t.Context(), postTo(app.URL), &client.Message{})
		app.Close()
		if r.Verdict != want || want == client.VerdictNotNow && r.Delay != time.Minute {
			t.Errorf("status %d: %+v", status, r)
		}
	}
}
