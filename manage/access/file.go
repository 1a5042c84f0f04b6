package access

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/schema"
	"github.com/sealmq/sealmq/internal/sys/textfile"
	"github.com/sealmq/sealmq/internal/sys/tomlfile"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/parse"
	"github.com/sealmq/sealmq/wire"
)

// File is an access file.
type File struct {
	rules
	subjects map[string]bool // the names of its tables
	// MayBeCutOff is true unless the file ends as an export does. Nothing else shows that TOML is complete.
	MayBeCutOff bool
}

// ReadFile reads and checks an access file.
func ReadFile(path string) (*File, error) {
	text, err := textfile.ReadFile(path, mostFileBytes)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, fail.NotFound("sealmq service export prints a file to start with", "%s does not exist", path)
	case errors.As(err, new(*textfile.Error)):
		return nil, fail.ConfigErrorsOf(path, err)
	case err != nil:
		return nil, fail.Usage("cannot read %s: %s", path, fail.FileReason(err))
	}
	return parseFile(path, text)
}

// A fileReader turns TOML into a [File], and collects its problems.
type fileReader struct {
	name       string
	file       *File
	problems   fail.ConfigErrors
	isTooLarge bool // it has too many grants or titles
}

// parseFile parses the text of an access file. Its error lists the first problems, sorted by line.
func parseFile(name string, text []byte) (*File, error) {
	if credentials.Recognize(text) || bytes.Contains(text, []byte("PRIVATE KEY-----")) {
		return nil, fail.ConfigErrors{{
			File: name, Reason: "this is not an access file, and it may contain keys: keep it out of Git",
		}}
	}
	if err := checkMarks(name, text); err != nil {
		return nil, fail.ConfigErrorsOf(name, err)
	}
	root, err := tomlfile.Parse(name, text, mostItems)
	if err != nil {
		return nil, fail.ConfigErrorsOf(name, err)
	}
	r := &fileReader{name: name, file: &File{rules: newRules(), subjects: map[string]bool{}}}
	for _, v := range root.Items {
		switch v.Key {
		case "default_quota":
			r.readQuota(admin.EveryOwner, v)
		case "service":
			r.readServices(v)
		default:
			r.reportKey(v, "default_quota", "service")
		}
	}
	if len(r.problems) > 0 {
		slices.SortStableFunc(r.problems, func(a, b fail.ConfigProblem) int { return cmp.Compare(a.Line, b.Line) })
		return nil, r.problems
	}
	r.file.MayBeCutOff = !bytes.HasSuffix(bytes.TrimSpace(text), []byte(api.AccessLastLine))
	return r.file, nil
}

// isFull reports whether further problems would not be reported.
func (r *fileReader) isFull() bool { return len(r.problems) >= mostProblems }

// reportAt records a problem on the line of a value.
func (r *fileReader) reportAt(at *tomlfile.Value, format string, args ...any) {
	if !r.isFull() {
		reason := fmt.Sprintf("%.500s", fmt.Sprintf(format, args...))
		r.problems = append(r.problems, fail.ConfigProblem{File: r.name, Line: at.Line, Reason: reason})
	}
}

// reportKey records a problem for an unknown key, and suggests one of the known keys.
func (r *fileReader) reportKey(at *tomlfile.Value, known ...string) {
	if r.isFull() {
		return
	}
	key := fmt.Sprintf("%.80s", at.Key)
	advice := cmp.Or(fail.DidYouMean(fail.Nearest(key, known)), "; the keys here are "+strings.Join(known, ", "))
	r.reportAt(at, "unknown key %+q%s", key, advice)
}

const expectedService = "each service needs a table such as [service.billing]"

// readServices adds the table of each service to the file, and records any problems.
func (r *fileReader) readServices(services *tomlfile.Value) {
	if services.Kind != tomlfile.Table {
		r.reportAt(services, expectedService)
		return
	}
	for _, service := range services.Items {
		if err := checkSubject(service.Key); err != nil {
			r.reportAt(service, "%v", err)
		} else if service.Kind != tomlfile.Table {
			r.reportAt(service, expectedService)
		} else {
			r.readService(service.Key, service)
		}
	}
}

// readService adds the grants, titles and quota in one service's table to the file, and records any problems.
func (r *fileReader) readService(subject string, service *tomlfile.Value) {
	r.file.subjects[subject] = true
	for _, at := range service.Items {
		switch key := at.Key; {
		case at.Kind == tomlfile.Table && key != "grants":
			r.reportAt(at, "unknown key %+.80q. A name with a dot needs quotes: [service.%+.150q]", key,
				subject+"."+key)
		case key == "owns":
			for scope, at := range r.readScopes(subject, at) {
				r.addGrant(Grant{scope, wire.ActionManage}, admin.GrantLimits{}, at)
				r.addTitle(scope, at)
			}
		case key == "sends":
			for scope, at := range r.readScopes(subject, at) {
				r.addGrant(Grant{scope, wire.ActionSend}, admin.GrantLimits{}, at)
			}
		case key == "titles":
			for scope, at := range r.readScopes(subject, at) {
				r.addTitle(scope, at)
			}
		case key == "grants":
			r.readGrants(subject, at)
		case key == "quota" && isPattern(subject):
			r.reportAt(at, "a pattern cannot have a quota: give each service one, or set default_quota")
		case key == "quota":
			r.readQuota(subject, at)
		case key == "default_quota":
			r.reportAt(at, "default_quota must come before the first table")
		default:
			r.reportKey(at, "owns", "sends", "quota", "grants", "titles")
		}
	}
}

// readScopes yields the valid mailbox patterns in a list such as owns or sends, each paired with subject. It records a
// problem for each other item.
func (r *fileReader) readScopes(subject string, list *tomlfile.Value) iter.Seq2[Scope, *tomlfile.Value] {
	const expected = `%s must be a list of strings, such as ["billing.>"]`
	return func(yield func(Scope, *tomlfile.Value) bool) {
		if list.Kind != tomlfile.List {
			r.reportAt(list, expected, list.Key)
			return
		}
		for _, item := range list.Items {
			if scope := (Scope{subject, item.Text}); item.Kind != tomlfile.String {
				r.reportAt(item, expected, list.Key)
			} else if err := scope.checkResource(); err != nil {
				r.reportAt(item, "%v", err)
			} else if !yield(scope, item) {
				return
			}
		}
	}
}

// readQuota adds an owner's quota to the file, unless the value says that there is no limit or is invalid.
func (r *fileReader) readQuota(owner string, at *tomlfile.Value) {
	size, err := parse.Size(at.Text)
	switch {
	case at.Kind != tomlfile.String:
		r.reportAt(at, `a quota must be a size in quotes, such as "20GiB"`)
	case parse.IsNoLimit(at.Text):
	case err != nil:
		r.reportAt(at, "%v", err)
	case size > schema.MaxAmount:
		r.reportAt(at, "a quota can be at most %d bytes", int64(schema.MaxAmount))
	default:
		r.file.quotas[owner] = uint64(size)
	}
}

const grantExample = `{ actions = "send,stat", on = "billing.*" }`

// readGrants adds each item of a service's list of grants to the file.
func (r *fileReader) readGrants(subject string, list *tomlfile.Value) {
	if list.Kind != tomlfile.List {
		r.reportAt(list, "grants must be a list, such as [%s]", grantExample)
		return
	}
	for _, item := range list.Items {
		r.readGrant(subject, item)
	}
}

// readGrant adds one item of a grants list to the file, or records its first problem.
func (r *fileReader) readGrant(subject string, at *tomlfile.Value) {
	known, texts := []string{"actions", "on", "rate", "bytes"}, map[string]string{"rate": "none", "bytes": "none"}
	for _, field := range at.Items {
		if !slices.Contains(known, field.Key) {
			r.reportKey(field, known...)
			return
		} else if field.Kind != tomlfile.String {
			r.reportAt(field, "%s must be a string in quotes", field.Key)
			return
		}
		texts[field.Key] = field.Text
	}
	if texts["actions"] == "" || texts["on"] == "" {
		r.reportAt(at, "a grant needs actions and on, as in %s", grantExample)
		return
	}
	g, limits, wrong := Grant{Scope: Scope{subject, texts["on"]}}, admin.GrantLimits{}, map[string]error{}
	wrong["on"] = g.checkResource()
	g.Actions, wrong["actions"] = wire.ParseActions(strings.ReplaceAll(texts["actions"], " ", ""))
	limits.Messages, wrong["rate"] = ParseRate(texts["rate"])
	limits.Bytes, wrong["bytes"] = ParseByteRate(texts["bytes"])
	for _, key := range known {
		if wrong[key] != nil {
			r.reportAt(at.Get(key), "%v", wrong[key])
			return
		}
	}
	if limits != (admin.GrantLimits{}) && g.Actions&wire.ActionSend == 0 {
		r.reportAt(at.Get("actions"), "only a grant that includes send can have rate limits")
		return
	}
	r.addGrant(g, limits, at)
}

// addGrant adds a grant to the file. It records a problem if the file has the grant already with other rate limits.
func (r *fileReader) addGrant(g Grant, limits admin.GrantLimits, at *tomlfile.Value) {
	earlier, exists := r.file.grants[g]
	if !exists && len(r.file.grants) == mostRules {
		r.reportExcess(at, "grants")
		return
	}
	if exists && earlier != limits {
		r.reportAt(at, "%s has %s on %s twice, with different rate limits", g.Subject, g.Actions, g.Resource)
	}
	r.file.grants[g] = limits
}

// addTitle adds a title to the file.
func (r *fileReader) addTitle(title Scope, at *tomlfile.Value) {
	if !r.file.titles[title] && len(r.file.titles) == mostRules {
		r.reportExcess(at, "titles")
		return
	}
	r.file.titles[title] = true
}

// reportExcess records a problem for the first grant or title beyond their limit.
func (r *fileReader) reportExcess(at *tomlfile.Value, what string) {
	if !r.isTooLarge {
		r.reportAt(at, "the file has more than %d %s: use patterns for services and mailboxes", mostRules, what)
	}
	r.isTooLarge = true
}
