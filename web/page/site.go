// Package page serves HTML pages from a table of routes. The table says which methods, paths, fields and sizes are
// allowed, and the package refuses everything else before a handler runs. It also has what all pages share: the
// security headers, the layout, the style sheet and the error pages.
//
// Templates escape everything, and the Content-Security-Policy allows only the site's own files, so a page has no
// inline script and no style attribute. No refusal repeats the value of a field, except in the field itself.
//
// A form that is submitted twice acts once, and gets the same answer twice; see [Request.RememberAnswer].
package page

import (
	"cmp"
	"errors"
	"fmt"
	"html/template"
	"io/fs"
	"log/slog"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
)

// Config describes where a site is served.
type Config struct {
	// Hosts are the values that the Host header may have, such as mq.example.com or 127.0.0.1:7490.
	Hosts []string
	// Base is a path such as /abc, below which all routes are. It is usually empty.
	Base string
	// HTTPS says that browsers reach the site with TLS, and makes them insist on it.
	HTTPS bool
	// FormTargets are other origins to which the answer to a form may redirect.
	FormTargets []string
	// Inspect, if set, sees every request that the table allows, with the fields of the kind [Free]. If it returns an
	// id, the request is refused with a page that shows the id.
	Inspect func(r *http.Request, free url.Values) (refusalID string)
	// Visitor, if set, returns the address of a client for the log, and the network that counts as one client.
	Visitor func(*http.Request) (netip.Addr, netip.Prefix)
	// SessionCookie is the name of the cookie that tells sessions apart.
	SessionCookie string
	// Log gets the lines of [Request.LogFailure]. If it is nil, slog's default is used.
	Log *slog.Logger
}

// A Part is what one package adds to a site.
type Part struct {
	Routes []Route
	// Files has the directories templates and assets. templates/NAME.html is the content of the page NAME, and can use
	// what templates/shared*.html of the part and of this package define. assets/NAME is served as /assets/NAME. Names
	// are unique within a site.
	Files fs.FS
	// Funcs are the functions of the part's templates, in addition to link ([Site.Link]), asset and once.
	Funcs template.FuncMap
}

// A Site is an HTTP handler that serves the routes of its parts.
type Site struct {
	config   Config
	routes   []Route
	pages    map[string]*template.Template
	assets   map[string]asset
	policy   string
	origins  http.CrossOriginProtection
	failures failureLog

	submissions submissions
}

// New returns a site. It fails if a template is invalid or a route would accept a value of unlimited size.
func New(config Config, parts ...Part) (*Site, error) {
	if len(config.Hosts) == 0 {
		return nil, errors.New("a site needs a host name")
	}
	config.Log = cmp.Or(config.Log, slog.Default())
	s := &Site{config: config, pages: map[string]*template.Template{}, assets: map[string]asset{}}
	s.submissions.running = map[[2]string]chan struct{}{}
	s.policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
		"base-uri 'none'; frame-ancestors 'none'; form-action " +
		strings.Join(append([]string{"'self'"}, config.FormTargets...), " ")
	for _, part := range append([]Part{{Routes: []Route{s.assetRoute()}, Files: files}}, parts...) {
		for _, route := range part.Routes {
			if err := route.check(); err != nil {
				return nil, fmt.Errorf("the route %s %s is invalid: %w", route.Method, route.Path, err)
			}
		}
		s.routes = append(s.routes, part.Routes...)
		if part.Files == nil {
			continue
		}
		if err := errors.Join(s.addAssets(part.Files), s.addPages(part)); err != nil {
			return nil, err
		}
	}
	return s, nil
}

// Routes returns the site's table.
func (s *Site) Routes() []Route { return slices.Clone(s.routes) }

// Link returns the URL of a path of the site. query has names and values by turns. Empty values are left out.
func (s *Site) Link(path string, query ...any) string {
	values := url.Values{}
	for pair := range slices.Chunk(query, 2) {
		if value := fmt.Sprint(pair[1]); value != "" {
			values.Add(fmt.Sprint(pair[0]), value)
		}
	}
	return (&url.URL{Path: s.config.Base + path, RawQuery: values.Encode()}).String()
}

// ServeHTTP checks a request, the cheapest checks first, and calls its handler.
func (s *Site) ServeHTTP(w http.ResponseWriter, raw *http.Request) {
	r := s.begin(w, raw)
	if !s.servesHost(raw.Host) {
		cause := fmt.Errorf("the Host header is %.100q, but must be %s. A proxy must pass it on with its port: in "+
			"nginx, proxy_set_header Host $http_host", raw.Host, strings.Join(s.config.Hosts, " or "))
		id := r.LogFailure(slog.LevelWarn, "request refused", cause)
		// Not a page: its links would show the base to a site that has pointed its own name at this address.
		http.Error(w, fmt.Sprintf("This site is not served under that host name (%.100q). Use the link that you were "+
			"given, or give this id to your operator.\nId: %s", raw.Host, id), http.StatusMisdirectedRequest)
		return
	}
	path, inside := strings.CutPrefix(raw.URL.Path, s.config.Base)
	if !inside {
		http.Error(w, "There is no such page. Use the link that you were given.", http.StatusNotFound)
		return
	}
	if err := s.run(r, cmp.Or(path, "/")); err != nil {
		r.fail(err)
	}
}

func (s *Site) servesHost(host string) bool {
	return slices.ContainsFunc(s.config.Hosts, func(h string) bool {
		return strings.EqualFold(h, host) || s.config.HTTPS && strings.EqualFold(h+":443", host)
	})
}

// Refuse answers with an error page. It is for handlers that stand in front of the site.
func (s *Site) Refuse(w http.ResponseWriter, raw *http.Request, e *Error) { s.begin(w, raw).fail(e) }

func (s *Site) begin(w http.ResponseWriter, raw *http.Request) *Request {
	h := w.Header()
	h.Set("Content-Security-Policy", s.policy)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "same-origin")
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("Cache-Control", "no-store")
	if s.config.HTTPS {
		h.Set("Strict-Transport-Security", "max-age=31536000")
	}
	return &Request{Request: raw, Writer: w, Site: s, mistaken: url.Values{}}
}

func (s *Site) run(r *Request, path string) error {
	route, inPath, err := s.find(r, path)
	if err != nil {
		return err
	}
	r.Pattern = route.Method + " " + route.Path
	if s.origins.Check(r.Request) != nil {
		return r.refuse(&Error{Status: http.StatusForbidden, Title: "This request came from another site",
			Text: "Nothing was changed.", Hint: "Open the page here, and send its form again."})
	}
	var refusal *Error
	if r.Values, refusal = route.read(r.Writer, r.Request, inPath); refusal != nil {
		return r.refuse(refusal)
	}
	formID := r.Get(onceField.Name)
	r.Values.Del(onceField.Name)
	mistake, refusal := route.checkValues(r)
	if refusal != nil {
		return r.refuse(refusal)
	}
	if s.config.Inspect != nil {
		if id := s.config.Inspect(r.Request, route.free(r.Values)); id != "" {
			return &Error{Status: http.StatusForbidden, Title: "The firewall refused this request", ID: id,
				Text: "Nothing was changed.", Hint: "If this is a mistake, give the id to your operator."}
		}
	}
	switch {
	case mistake != nil:
		return route.Correct(r, mistake)
	case formID != "":
		return s.handleOnce(r, formID, route.Handle)
	}
	return route.Handle(r)
}

// find returns the first route that matches, and the values in its path.
func (s *Site) find(r *Request, path string) (*Route, url.Values, error) {
	method := r.Method
	if method == http.MethodHead {
		method = http.MethodGet
	}
	var allowed []string
	for i := range s.routes {
		route := &s.routes[i]
		if values, ok := route.match(path); ok && route.Method == method {
			return route, values, nil
		} else if ok {
			allowed = append(allowed, route.Method)
		}
	}
	if allowed == nil {
		return nil, nil, errNoPage
	}
	r.Writer.Header().Set("Allow", strings.Join(allowed, ", "))
	return nil, nil, &Error{Status: http.StatusMethodNotAllowed, Title: "This page cannot be opened like that",
		Text: "It only answers " + strings.Join(allowed, " and ") + " requests."}
}
