package console

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"log/slog"
	"math"
	"net"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/web/page"
)

// Local is the console of one identity, for browsers on the same machine.
//
// Other users of the machine can connect to its port, so a browser needs a cookie, which it gets for a link that works
// once. Browsers send cookies to every port of a host, so the cookie and all pages are below a random path.
type Local struct {
	Client *client.Client
	Flags  []string // see [Session.Flags]
	Log    *slog.Logger
	// OnLink is called with a link that works once: at the start, and whenever the previous one has been used.
	OnLink func(link string)

	origin, cookie string
	site           *page.Site
	earlier        *page.Site // answers the pages that an earlier run on this port has left open

	mu   sync.Mutex
	code string // of the unused link
	role Role
	// refused is the last request that was refused for want of a link. The next link leads its browser there.
	refused struct{ id, destination string }
}

const (
	cookieName = "sealmq-console"
	// resumeCookie has the id of a refused request. All ports of the host get it, so it says nothing about the request.
	resumeCookie = "sealmq-console-resume"
	resumeWithin = 10 * time.Minute
)

// anyBase matches the random path of any run of the console.
var anyBase = regexp.MustCompile(`^/[A-Z2-7]{26}/`)

// Serve serves the console on a listener of 127.0.0.1 until ctx ends. It closes the listener.
func (l *Local) Serve(ctx context.Context, listener net.Listener) (err error) {
	defer listener.Close()
	console, port := New(l.session), strconv.Itoa(listener.Addr().(*net.TCPAddr).Port)
	l.origin, l.cookie = "http://127.0.0.1:"+port, rand.Text()
	hosts := []string{"127.0.0.1:" + port, "localhost:" + port}
	l.site, err = page.New(page.Config{Hosts: hosts, Base: "/" + rand.Text(), SessionCookie: cookieName, Log: l.Log},
		console.Part(), page.Part{Routes: []page.Route{page.Get("/open", l.open, page.Secret("code", 64))}})
	if err != nil {
		return err
	}
	l.earlier, err = page.New(page.Config{Hosts: hosts, Log: l.Log}, New(l.refuseEarlierRun).Part())
	if err != nil {
		return err
	}
	var background sync.WaitGroup
	defer background.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	l.learnRole(ctx)
	background.Go(func() { l.followRole(ctx) })
	server := &http.Server{Handler: http.HandlerFunc(l.route), ReadTimeout: time.Minute, MaxHeaderBytes: 1 << 17,
		ErrorLog: slog.NewLogLogger(l.Log.Handler(), slog.LevelDebug)}
	context.AfterFunc(ctx, func() { server.Close() })
	l.newLink()
	if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

func (l *Local) route(w http.ResponseWriter, r *http.Request) {
	base := anyBase.FindString(r.URL.Path)
	if base == "" || same(base, l.site.Link("/")) {
		l.site.ServeHTTP(w, r)
		return
	}
	http.StripPrefix(strings.TrimSuffix(base, "/"), l.earlier).ServeHTTP(w, r)
}

// newLink replaces the link. The caller holds mu, unless nothing is served yet.
func (l *Local) newLink() {
	l.code = rand.Text()
	l.OnLink(l.origin + l.site.Link("/open", "code", l.code))
}

func same(a, b string) bool { return subtle.ConstantTimeCompare([]byte(a), []byte(b)) == 1 }

func (l *Local) admitted(r *page.Request) bool {
	for _, cookie := range r.CookiesNamed(cookieName) {
		if same(cookie.Value, l.cookie) {
			return true
		}
	}
	return false
}

var errNotAdmitted = &page.Error{Status: http.StatusForbidden, Title: "This browser needs a new link",
	Text: "Each link to the console works once. Nothing was changed.", Hint: openNewestLink}

const openNewestLink = "Open the newest link that “sealmq console” has printed, and go on from there."

// refuseEarlierRun answers in plain text, because the styles and links of a page would need the present random path.
func (l *Local) refuseEarlierRun(r *page.Request) (*Session, error) {
	l.keepDestination(r)
	text := "The console has been restarted. Nothing was changed.\n" + openNewestLink + "\n"
	return nil, r.Send(http.StatusForbidden, "text/plain; charset=utf-8", []byte(text))
}

// keepDestination remembers a refused click or link. Another site must not choose what the next link shows.
func (l *Local) keepDestination(r *page.Request) {
	from := r.Header.Get("Sec-Fetch-Site")
	if IsRefresh(r) || from == "cross-site" || from == "same-site" {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.refused.id, l.refused.destination = rand.Text(), r.Destination(r.Path())
	http.SetCookie(r.Writer, &http.Cookie{
		Name: resumeCookie, Value: l.refused.id, Path: "/", MaxAge: int(resumeWithin.Seconds()), HttpOnly: true,
		SameSite: http.SameSiteLaxMode,
	})
}

// takeDestination returns once what was refused to this browser, or else "". The caller holds mu.
func (l *Local) takeDestination(r *page.Request) (destination string) {
	if cookie, err := r.Cookie(resumeCookie); err == nil && same(cookie.Value, l.refused.id) {
		destination, l.refused.destination = l.refused.destination, ""
	}
	return destination
}

// open exchanges the link for the cookie.
func (l *Local) open(r *page.Request) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if same(r.Get("code"), l.code) {
		http.SetCookie(r.Writer, &http.Cookie{
			Name: cookieName, Value: l.cookie, Path: l.site.Link("/"), HttpOnly: true, SameSite: http.SameSiteLaxMode,
		})
		l.newLink()
	} else if !l.admitted(r) {
		return errNotAdmitted
	}
	return r.Redirect(l.site.Link("") + cmp.Or(l.takeDestination(r), "/"))
}

func (l *Local) session(r *page.Request) (*Session, error) {
	if !l.admitted(r) {
		l.keepDestination(r)
		return nil, errNotAdmitted
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	name := l.Client.Principal()
	isService := !strings.Contains(name, "/")
	return &Session{Client: l.Client, Name: name, Role: l.role, Flags: l.Flags, Inbox: isService}, nil
}

// followRole notices a changed role. It leaves a service alone, because each refused request is counted in the audit
// log.
func (l *Local) followRole(ctx context.Context) {
	for ticks := time.Tick(time.Minute); strings.HasPrefix(l.Client.Principal(), fail.PersonPrefix); {
		select {
		case <-ctx.Done():
			return
		case <-ticks:
			l.learnRole(ctx)
		}
	}
}

func (l *Local) learnRole(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, readWithin)
	defer cancel()
	role := roleOf(ctx, l.Client)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.role = role
}

// roleOf asks the cluster what a client may do. Without a quorum, it returns a role that can see the status.
func roleOf(ctx context.Context, c *client.Client) Role {
	if strings.HasPrefix(c.Principal(), fail.OperatorPrefix) {
		return Operator
	}
	if strings.HasPrefix(c.Principal(), fail.ViewerPrefix) {
		return Viewer
	}
	status, err := admin.New(c).Status(ctx)
	if errors.Is(err, client.CodePermissionDenied) {
		return service
	}
	quorum := err == nil && status.Health != admin.HealthNoQuorum
	if name, ok := strings.CutPrefix(c.Principal(), fail.PersonPrefix); ok {
		if quorum {
			for account, err := range admin.New(c).Accounts(ctx, admin.AccountFilter{Name: name}) {
				if err == nil {
					return Role(account.Role)
				}
			}
		}
		return Viewer
	}
	if quorum {
		if _, err := admin.New(c).AuditLog(ctx, math.MaxUint64, time.Time{}); err == nil {
			return administrator
		}
	}
	return observer
}
