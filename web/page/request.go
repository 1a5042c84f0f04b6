package page

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"html/template"
	"log/slog"
	"net/http"
	"net/url"
	"strconv"
	"strings"
)

// A Request is a request that the table allows, with the means to answer it. Its body has been read.
type Request struct {
	*http.Request
	Writer http.ResponseWriter
	Site   *Site
	Values url.Values // the fields of path, query and form
	Frame  Frame      // what surrounds the page, and also an error page; handlers fill it in

	mistaken  url.Values // the beginnings of the typed values that are invalid
	remembers bool
}

// Entered returns all values, including the invalid ones. They are only for showing a form again.
func (r *Request) Entered() url.Values {
	all := url.Values{}
	for _, values := range []url.Values{r.Values, r.mistaken} {
		for name, list := range values {
			for _, value := range list {
				all.Add(name, strings.Clone(value)) // A part of the request's body would keep all of it in memory.
			}
		}
	}
	return all
}

// Get returns the value of a field, or "".
func (r *Request) Get(name string) string { return r.Values.Get(name) }

// Number returns the value of a field that [Number] describes, or 0.
func (r *Request) Number(name string) uint64 {
	n, _ := strconv.ParseUint(r.Get(name), 10, 64)
	return n
}

// Render answers with a page. Its template gets data as the dot.
func (r *Request) Render(status int, name string, data any) error {
	t := r.Site.pages[name]
	if t == nil {
		return fmt.Errorf("there is no template %s", name)
	}
	var content, whole bytes.Buffer
	if err := t.Execute(&content, data); err != nil {
		return err
	}
	err := r.Site.pages["layout"].Execute(&whole, struct {
		Frame
		Content template.HTML
	}{r.Frame, template.HTML(content.String())})
	if err != nil {
		return err
	}
	return r.Send(status, "text/html; charset=utf-8", whole.Bytes())
}

// JSON answers with a JSON document.
func (r *Request) JSON(status int, document any) error {
	data, err := json.Marshal(document)
	if err != nil {
		return err
	}
	return r.Send(status, "application/json", data)
}

// Send answers with bytes. It returns nil, because nobody can be told if the browser has gone.
func (r *Request) Send(status int, contentType string, data []byte) error {
	r.Writer.Header().Set("Content-Type", contentType)
	r.Writer.Header().Set("Content-Length", strconv.Itoa(len(data)))
	r.Writer.WriteHeader(status)
	_, _ = r.Writer.Write(data)
	return nil
}

// Redirect sends the browser to a URL, such as one from [Site.Link], and returns nil.
func (r *Request) Redirect(url string) error {
	http.Redirect(r.Writer, r.Request, url, http.StatusSeeOther)
	return nil
}

// Destination returns the path and query with which a browser can come back to this request after a sign-in. That is
// the page at the given path, which changes nothing, with those of its fields that have a grammar. It never has a
// secret or prose. If there is no such page, it is the start page. The paths do not have [Config.Base].
func (r *Request) Destination(path string) string {
	for _, route := range r.Site.routes {
		inPath, matches := route.match(path)
		if !matches || route.Method != http.MethodGet {
			continue
		}
		query := url.Values{}
		for _, f := range route.Fields {
			if f.Kind == Closed && !inPath.Has(f.Name) && r.Values.Has(f.Name) {
				query[f.Name] = r.Values[f.Name]
			}
		}
		return (&url.URL{Path: path, RawQuery: needlessEscapes.Replace(query.Encode())}).String()
	}
	return "/"
}

// needlessEscapes would make a list of address ranges twice as long.
var needlessEscapes = strings.NewReplacer("%2C", ",", "%2F", "/", "%3A", ":")

// Path returns the path of the request without [Config.Base].
func (r *Request) Path() string { return strings.TrimPrefix(r.URL.Path, r.Site.config.Base) }

// refuse logs why the table does not allow a request.
func (r *Request) refuse(e *Error) *Error {
	return e.withID(r.LogFailure(slog.LevelWarn, "request refused", e, "route", r.Pattern))
}

func (r *Request) fail(err error) {
	e, ok := errors.AsType[*Error](err)
	if !ok {
		e = errInternal
		if r.Context().Err() == nil {
			e = e.withID(r.LogFailure(slog.LevelError, "a page failed", err, "route", r.Pattern))
		}
	}
	r.Frame.Title = e.Title
	if r.Header.Get("Accept") == "application/json" {
		err = r.JSON(e.Status, e)
	} else {
		err = r.Render(e.Status, "error", e)
	}
	if err != nil {
		http.Error(r.Writer, e.Title, e.Status)
	}
}
