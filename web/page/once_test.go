package page

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestRepeatedFormActsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		acts := 0
		save := func(r *Request) error {
			time.Sleep(time.Second)
			if acts++; r.Get("name") != "stranger" {
				r.RememberAnswer()
			}
			return r.Redirect(fmt.Sprint("/", acts))
		}
		s, err := New(Config{Hosts: []string{"mq.test"}, SessionCookie: "session"},
			Part{Routes: []Route{Post("/save", save, Text("name", 8))}})
		if err != nil {
			t.Fatal(err)
		}
		submit := func(id, name, session, want string) {
			form := "once=" + strings.Repeat(id, 26) + "&name=" + name
			w := ask(s, http.MethodPost, "/save", form, "Cookie", "session="+session)
			if got := w.Header().Get("Location"); got != want {
				t.Errorf("the form %s with %s in the session %s leads to %q, not %s", id, name, session, got, want)
			}
		}
		var clicks sync.WaitGroup
		for range 3 {
			clicks.Go(func() { submit("A", "ann", "1", "/1") })
		}
		clicks.Wait()
		submit("A", "bob", "1", "/2")
		submit("B", "bob", "1", "/3")
		submit("A", "ann", "2", "/4")
		submit("A", "stranger", "1", "/5")
		submit("A", "stranger", "1", "/6")
		submit("B", "bob", "1", "/3")
		submit("A", "ann", "1", "/7") // After the back button: later forms may have undone the first one.
		time.Sleep(RepeatWithin)
		synctest.Wait()
		if kept := len(s.submissions.answers.entries) + len(s.submissions.running); kept > 0 {
			t.Errorf("%d submissions are still in memory", kept)
		}
	})
}

func TestMemoryIsBoundedForEachOwnerAndForAll(t *testing.T) {
	var m Memory[int]
	m.Put("ann", "key", 1, time.Hour)
	for i := range 2 * mostRemembered {
		m.Put("bob", fmt.Sprint(i), i, time.Hour)
	}
	if _, kept := m.Get("ann", "key"); !kept || len(m.entries) != 1+mostPerOwner {
		t.Errorf("one owner has crowded out another, or has all of %d values", len(m.entries))
	}
	for i := range 2 * mostRemembered {
		m.Put(fmt.Sprint(i), "key", i, time.Hour)
	}
	if len(m.entries) != mostRemembered {
		t.Errorf("%d values are kept", len(m.entries))
	}
}
