// Package routetest checks HTTP answers against an OpenAPI file. It uses kin-openapi and shares no code with package
// route, so it does not repeat that package's mistakes. Only tests import it.
package routetest

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/getkin/kin-openapi/openapi3filter"
	"github.com/getkin/kin-openapi/routers"
)

// The library checks base64 with a regular expression, which is slow for big bodies and also accepts other alphabets.
func init() {
	openapi3.DefineStringFormatValidator("byte", openapi3.NewCallbackValidator(func(text string) error {
		_, err := base64.StdEncoding.DecodeString(text)
		return err
	}))
}

// A Spec is a valid OpenAPI file. It is safe for concurrent use.
type Spec struct{ doc *openapi3.T }

// Load parses and validates an OpenAPI file. It closes every object, so that an answer with an undocumented field is an
// error, although the file allows later versions to add fields.
func Load(file []byte) (*Spec, error) {
	doc, err := openapi3.NewLoader().LoadFromData(file)
	if err != nil {
		return nil, err
	}
	if err := doc.Validate(context.Background()); err != nil {
		return nil, err
	}
	for _, s := range doc.Components.Schemas {
		closeObjects(s)
	}
	return &Spec{doc}, nil
}

func closeObjects(s *openapi3.SchemaRef) {
	if s == nil {
		return
	}
	for _, p := range s.Value.Properties {
		s.Value.AdditionalProperties.Has = new(false)
		closeObjects(p)
	}
	closeObjects(s.Value.Items)
}

// Transport returns a transport that sends requests with base, and fails the test if [Spec.Check] finds an error.
func (s *Spec) Transport(t testing.TB, base http.RoundTripper) http.RoundTripper {
	return transport{s, t, base}
}

type transport struct {
	spec *Spec
	t    testing.TB
	base http.RoundTripper
}

func (c transport) RoundTrip(r *http.Request) (*http.Response, error) {
	answer, err := c.base.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	if err = c.spec.Check(r, answer); errors.Is(err, errUnread) {
		return nil, err
	} else if err != nil {
		c.t.Errorf("%s %s: the answer %d does not match the OpenAPI file: %v", r.Method, r.URL.Path,
			answer.StatusCode, err)
	}
	return answer, nil
}

var errUnread = errors.New("the answer cannot be read")

// Check returns an error if the file does not allow an answer, or if a request has succeeded that the file does not
// allow. An error answer must also have a cause and a hint. The answer's body can still be read afterwards.
func (s *Spec) Check(r *http.Request, answer *http.Response) error {
	var body []byte
	isJSON := slices.Contains([]string{"application/json", "application/problem+json"},
		answer.Header.Get("Content-Type"))
	if isJSON { // Other answers may be streams of any length.
		var err error
		body, err = io.ReadAll(answer.Body)
		if answer.Body.Close(); err != nil {
			return fmt.Errorf("%w: %w", errUnread, err)
		}
		answer.Body = io.NopCloser(bytes.NewReader(body))
	}
	failed := answer.StatusCode >= http.StatusBadRequest
	if failed && r.Method != http.MethodHead {
		if err := s.checkProblem(answer, body); err != nil {
			return err
		}
	}
	request, found := s.find(r)
	if !found {
		if failed {
			return nil
		}
		return errors.New("the file has no such route")
	}
	err := openapi3filter.ValidateResponse(context.Background(), &openapi3filter.ResponseValidationInput{
		RequestValidationInput: request, Status: answer.StatusCode, Header: answer.Header,
		Body:    io.NopCloser(bytes.NewReader(body)),
		Options: &openapi3filter.Options{IncludeResponseStatus: true, ExcludeResponseBody: !isJSON},
	})
	switch mediaType := answer.Header.Get("Content-Type"); {
	case err != nil || failed:
		return err
	case request.Route.Operation.Responses.Status(answer.StatusCode).Value.Content.Get(mediaType) == nil:
		return fmt.Errorf("the file does not have the content type %q", mediaType)
	}
	return checkRequest(request)
}

func (s *Spec) checkProblem(answer *http.Response, body []byte) error {
	if mediaType := answer.Header.Get("Content-Type"); mediaType != "application/problem+json" {
		return fmt.Errorf("an error has the content type %q", mediaType)
	}
	var p map[string]any
	if err := json.Unmarshal(body, &p); err != nil {
		return err
	}
	if p["status"] != float64(answer.StatusCode) || p["code"] == "" || p["detail"] == "" || p["hint"] == "" {
		return fmt.Errorf("a problem needs its status, a code, a detail and a hint: %s", body)
	}
	return s.doc.Components.Schemas["Problem"].Value.VisitJSON(p)
}

func checkRequest(in *openapi3filter.RequestValidationInput) (err error) {
	r, wanted := in.Request, in.Route.Operation.RequestBody
	in.Options = &openapi3filter.Options{
		AuthenticationFunc: openapi3filter.NoopAuthenticationFunc, SkipSettingDefaults: true,
		ExcludeRequestBody: wanted == nil || wanted.Value.Content["application/json"] == nil || r.GetBody == nil,
	}
	if r.ContentLength == 0 { // An empty body counts as omitted, whatever its type.
		r.Header = r.Header.Clone()
		r.Header.Del("Content-Type")
	}
	if r.Body = http.NoBody; !in.Options.ExcludeRequestBody {
		if r.Body, err = r.GetBody(); err != nil {
			return err
		}
	}
	if err := openapi3filter.ValidateRequest(context.Background(), in); err != nil {
		return fmt.Errorf("the request has succeeded, but the file does not allow it: %w", err)
	}
	return nil
}

// find returns a copy of a request, with its operation and its path parameters.
func (s *Spec) find(r *http.Request) (*openapi3filter.RequestValidationInput, bool) {
	for path, item := range s.doc.Paths.Map() {
		params, matches := match(strings.Split(path, "/"), strings.Split(r.URL.Path, "/"))
		if operation := item.Operations()[r.Method]; matches && operation != nil {
			return &openapi3filter.RequestValidationInput{
				Request: r.Clone(context.Background()), PathParams: params,
				Route: &routers.Route{Spec: s.doc, Path: path, PathItem: item, Method: r.Method, Operation: operation},
			}, true
		}
	}
	return nil, false
}

func match(template, path []string) (params map[string]string, matches bool) {
	if len(template) != len(path) {
		return nil, false
	}
	params = map[string]string{}
	for i, segment := range template {
		if name := strings.Trim(segment, "{}"); name != segment {
			params[name] = path[i]
		} else if segment != path[i] {
			return nil, false
		}
	}
	return params, true
}
