package page

import (
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// MaxForm is the largest size of a form or a query, in bytes as they are sent.
const MaxForm = 64 << 10

// A Route is one page or one form's target.
type Route struct {
	// Method is GET, which must change nothing, or POST. The fields of GET are in the query. Those of POST are in a
	// body of the type application/x-www-form-urlencoded, and it has no query. GET drops unknown fields, which mail
	// programs and providers add to links. POST refuses them.
	Method string
	// Path consists of literal segments and of segments such as {name}, which stand for the field of that name.
	Path   string
	Fields []Field
	// Handle answers a valid request. If it returns an error, it must not have written anything.
	Handle func(*Request) error
	// Correct, if set, answers a request that is invalid only in fields that people type. Otherwise it is refused.
	// [Request.Values] lacks the invalid fields.
	Correct func(*Request, *Mistake) error
}

// WithCorrection returns the route with [Route.Correct].
func (r Route) WithCorrection(correct func(*Request, *Mistake) error) Route {
	r.Correct = correct
	return r
}

// Get returns a route with the method GET.
func Get(path string, handle func(*Request) error, fields ...Field) Route {
	return Route{Method: http.MethodGet, Path: path, Fields: fields, Handle: handle}
}

// Post returns a route with the method POST.
func Post(path string, handle func(*Request) error, fields ...Field) Route {
	return Route{Method: http.MethodPost, Path: path, Fields: fields, Handle: handle}
}

func (r *Route) check() error {
	if r.Method != http.MethodGet && r.Method != http.MethodPost {
		return errors.New("its method is neither GET nor POST")
	}
	for _, f := range r.Fields {
		if f.Max <= 0 || f.Max > MaxForm || f.Kind == Closed && f.Valid == nil {
			return fmt.Errorf("its field %s lacks a limit or a grammar", f.Name)
		}
	}
	for segment := range strings.SplitSeq(r.Path, "/") {
		if name, ok := variable(segment); ok && r.field(name) == nil {
			return fmt.Errorf("it has no field %s", name)
		}
	}
	return nil
}

func variable(segment string) (name string, ok bool) {
	return strings.Trim(segment, "{}"), strings.HasPrefix(segment, "{")
}

func (r *Route) field(name string) *Field {
	if i := slices.IndexFunc(r.Fields, func(f Field) bool { return f.Name == name }); i >= 0 {
		return &r.Fields[i]
	}
	return nil
}

// match reports whether a path is the route's, and returns the values in it.
func (r *Route) match(path string) (url.Values, bool) {
	if strings.Count(path, "/") != strings.Count(r.Path, "/") {
		return nil, false
	}
	have, values := strings.Split(path, "/"), url.Values{}
	for i, want := range strings.Split(r.Path, "/") {
		if name, ok := variable(want); ok && have[i] != "" {
			values.Set(name, have[i])
		} else if want != have[i] {
			return nil, false
		}
	}
	return values, true
}

// read adds the fields of a request to those of its path.
func (r *Route) read(w http.ResponseWriter, raw *http.Request, values url.Values) (url.Values, *Error) {
	encoded, refusal := r.encoded(w, raw)
	if refusal != nil {
		return nil, refusal
	}
	sent, err := url.ParseQuery(encoded)
	if err != nil {
		return nil, invalid("Its fields are not encoded correctly.")
	}
	for name, list := range sent {
		isOnce := name == onceField.Name && onceField.problem(list) == ""
		if isOnce || r.field(name) != nil && !values.Has(name) {
			values[name] = list
		} else if r.Method == http.MethodPost {
			return nil, invalid("It has a field that this page does not know.")
		}
	}
	return values, nil
}

// checkValues returns the first mistake, if the route can correct it. It moves all mistaken fields out of the values.
func (r *Route) checkValues(request *Request) (first *Mistake, _ *Error) {
	for _, f := range r.Fields {
		values := request.Values[f.Name]
		problem := f.problem(values)
		switch {
		case problem == "":
			continue
		case !f.IsTyped || r.Correct == nil || len(values) > max(f.Repeats, 1):
			return nil, invalid("The field “" + f.Name + "” " + problem + ".")
		case first == nil:
			first = &Mistake{f.Name, "The value " + problem + "."}
		}
		text := request.Get(f.Name)
		request.mistaken.Set(f.Name, strings.ToValidUTF8(text[:min(len(text), f.Max)], ""))
		request.Values.Del(f.Name)
	}
	return first, nil
}

// encoded returns the query of a GET request, or the body of a POST request.
func (r *Route) encoded(w http.ResponseWriter, raw *http.Request) (string, *Error) {
	if raw.ContentLength > MaxForm || len(raw.URL.RawQuery) > MaxForm {
		return "", errTooLarge
	}
	if r.Method == http.MethodGet {
		if raw.ContentLength != 0 {
			return "", invalid("A GET request cannot have a body.")
		}
		return r.dropUnknown(raw.URL.RawQuery), nil
	}
	if raw.URL.RawQuery != "" {
		return "", invalid("A form cannot have a query.")
	}
	kind, _, _ := mime.ParseMediaType(raw.Header.Get("Content-Type"))
	if kind != "application/x-www-form-urlencoded" && raw.ContentLength != 0 {
		return "", &Error{Status: http.StatusUnsupportedMediaType, Title: "This request is not a form",
			Text: "Its type must be application/x-www-form-urlencoded."}
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, raw.Body, MaxForm))
	if _, large := errors.AsType[*http.MaxBytesError](err); large {
		return "", errTooLarge
	} else if err != nil {
		return "", invalid("It did not arrive completely.")
	}
	return string(body), nil
}

// dropUnknown returns a query without the fields that the route lacks, however those are encoded.
func (r *Route) dropUnknown(query string) string {
	return strings.Join(slices.DeleteFunc(strings.Split(query, "&"), func(pair string) bool {
		name, _, _ := strings.Cut(pair, "=")
		name, _ = url.QueryUnescape(name)
		return r.field(name) == nil
	}), "&")
}

// free returns the values of the fields that are free text.
func (r *Route) free(values url.Values) url.Values {
	free := url.Values{}
	for _, f := range r.Fields {
		if f.Kind == Free && values.Has(f.Name) {
			free[f.Name] = values[f.Name]
		}
	}
	return free
}
