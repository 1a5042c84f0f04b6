package page

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"html/template"
	"maps"
	"net/http"
	"sync"
	"time"
)

// RepeatWithin is how long a form that is submitted again gets its first answer, unless its session has changed
// something else since.
const RepeatWithin = time.Minute

// onceField has a random value for each form that is shown. Every POST route accepts it, and no handler sees it.
var onceField = Match("once", 26, `[A-Z2-7]+`, "the id of a form")

// renderOnceField is the template function "once", which every form that posts must call.
func renderOnceField() template.HTML {
	return template.HTML(`<input type="hidden" name="once" value="` + rand.Text()[:26] + `">`)
}

// RememberAnswer makes the answer to this request the answer to a repeated submission of its form too. A handler calls
// it when it changes something, and only for a visitor who has proved something: strangers must not fill the memory.
func (r *Request) RememberAnswer() { r.remembers = true }

// submissions has the forms that are being handled, and the answers to recent ones.
type submissions struct {
	answers Memory[*answer]

	mu      sync.Mutex
	running map[[2]string]chan struct{} // by owner and form; closed at the end
}

// begin waits until no equal submission is running. The caller then calls end, unless there is an error.
func (s *submissions) begin(ctx context.Context, owner, form string) (end func(), _ error) {
	key, ended := [2]string{owner, form}, make(chan struct{})
	for earlier := s.claim(key, ended); earlier != nil; earlier = s.claim(key, ended) {
		select {
		case <-earlier:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.running, key)
		close(ended)
	}, nil
}

// claim registers a submission and returns nil, or else returns the channel of the equal one that is running.
func (s *submissions) claim(key [2]string, ended chan struct{}) (earlier chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if earlier = s.running[key]; earlier == nil {
		s.running[key] = ended
	}
	return earlier
}

// An answer is a response in memory.
type answer struct {
	header http.Header
	status int
	body   []byte
}

func (a *answer) Header() http.Header    { return a.header }
func (a *answer) WriteHeader(status int) { a.status = status }

func (a *answer) Write(data []byte) (int, error) {
	a.body = append(a.body, data...)
	return len(data), nil
}

func (a *answer) sendTo(w http.ResponseWriter) {
	maps.Copy(w.Header(), a.header.Clone())
	w.WriteHeader(a.status)
	_, _ = w.Write(a.body) // Nobody can be told if the browser has gone.
}

// handleOnce answers a form that has an id. An answer is repeated only for the same id, path and values, which include
// any password, and only to the same session.
func (s *Site) handleOnce(r *Request, id string, handle func(*Request) error) error {
	w, owner := r.Writer, s.findOwner(r.Request, r.Cookies())
	form := hashText(id + " " + r.URL.EscapedPath() + " " + r.Values.Encode())
	end, err := s.submissions.begin(r.Context(), owner, form)
	if err != nil {
		return err
	}
	defer end()
	a, repeated := s.submissions.answers.Get(owner, form)
	if !repeated {
		a = &answer{header: w.Header().Clone(), status: http.StatusOK}
		r.Writer = a
		// A browser abandons its first request when it sends the second. That must not stop the handler halfway.
		r.Request = r.WithContext(context.WithoutCancel(r.Context()))
		if err := handle(r); err != nil {
			r.fail(err)
		}
	}
	if r.remembers {
		// This change may have undone an earlier one, whose form the back button can bring back. Visitors without a
		// session keep their answers, because several people can share an address.
		if _, err := r.Cookie(s.config.SessionCookie); err == nil {
			s.submissions.answers.Forget(owner)
		}
		s.submissions.answers.Put(owner, form, a, RepeatWithin)
		// If the answer begins a session, the browser may already have its cookie when it repeats the form.
		cookies := append((&http.Response{Header: a.header}).Cookies(), r.Cookies()...)
		if successor := s.findOwner(r.Request, cookies); successor != owner {
			s.submissions.answers.Put(successor, form, a, RepeatWithin)
		}
	}
	a.sendTo(w)
	return nil
}

// findOwner returns a text that stands for the first session among the cookies, or else for the visitor's address.
func (s *Site) findOwner(r *http.Request, cookies []*http.Cookie) string {
	for _, c := range cookies {
		if c.Name == s.config.SessionCookie {
			return hashText(c.Value)
		}
	}
	if s.config.Visitor == nil {
		return ""
	}
	address, _ := s.config.Visitor(r)
	return address.String()
}

func hashText(text string) string {
	sum := sha256.Sum256([]byte(text))
	return string(sum[:])
}
