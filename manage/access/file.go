package access

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/BurntSushi/toml"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/schema"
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
	text, err := readLimited(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, fail.NotFound("sealmq service export prints a file to start with", "%s does not exist", path)
	case err != nil:
		return nil, fail.Usage("cannot read %s: %s", path, fail.FileReason(err))
	case len(text) > mostFileBytes:
		return nil, fail.Usage("%s is larger than 16 MiB: is it the right file?", path)
	}
	return parseFile(path, text)
}

// readLimited reads a file up to one byte beyond mostFileBytes, so that the caller can tell that it is too large.
func readLimited(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	var text bytes.Buffer
	if info, err := f.Stat(); err == nil {
		text.Grow(int(min(info.Size(), mostFileBytes)) + bytes.MinRead)
	}
	_, err = text.ReadFrom(io.LimitReader(f, mostFileBytes+1))
	return text.Bytes(), err
}

// A fileReader turns a document into a [File].
type fileReader struct {
	document
	file       *File
	isTooLarge bool // it has too many grants or titles
}

// parseFile parses the text of an access file. Its error lists all problems, sorted by line.
func parseFile(name string, text []byte) (*File, error) {
	r := &fileReader{document: document{name: name}, file: &File{rules: newRules(), subjects: map[string]bool{}}}
	root := r.parse(text)
	for _, key := range slices.Sorted(maps.Keys(root)) {
		switch key {
		case "default_quota":
			r.readQuota(admin.EveryOwner, root[key])
		case "service":
			r.readServices(root[key])
		default:
			r.reportKey(root[key], "", key, "default_quota", "service")
		}
	}
	if len(r.problems) > 0 {
		slices.SortStableFunc(r.problems, func(a, b fail.ConfigProblem) int { return cmp.Compare(a.Line, b.Line) })
		return nil, r.problems
	}
	r.file.MayBeCutOff = !r.hasLastLine
	return r.file, nil
}

// reportKey records a problem for an unknown key, and suggests one of the known keys.
func (r *fileReader) reportKey(at toml.Primitive, part, key string, known ...string) {
	if r.isFull() {
		return
	}
	advice := cmp.Or(fail.DidYouMean(fail.Nearest(key, known)), "; the keys here are "+strings.Join(known, ", "))
	r.reportAt(at, part, "unknown key %+.80q%s", key, advice)
}

// readServices adds the table of each service to the file, and records any problems.
func (r *fileReader) readServices(value toml.Primitive) {
	services := r.decodeTable(value)
	if services == nil {
		r.reportAt(value, "", "each service needs a table such as [service.billing]")
	}
	for _, subject := range slices.Sorted(maps.Keys(services)) {
		if err := checkSubject(subject); err != nil {
			r.reportAt(services[subject], "", "%v", err)
		} else {
			r.readService(subject, services[subject])
		}
	}
}

// readService adds the grants, titles and quota in one service's table to the file, and records any problems.
func (r *fileReader) readService(subject string, value toml.Primitive) {
	r.file.subjects[subject] = true
	keys := r.decodeTable(value)
	if keys == nil {
		r.reportAt(value, "", "each service needs a table such as [service.billing]")
	}
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		switch at := keys[key]; {
		case r.decodeTable(at) != nil && key != "grants":
			r.reportAt(at, "", "unknown key %+.80q. A name with a dot needs quotes: [service.%+.150q]", key,
				subject+"."+key)
		case key == "owns":
			for _, scope := range r.readScopes(subject, key, at) {
				r.addGrant(Grant{scope, wire.ActionManage}, admin.GrantLimits{}, at)
				r.addTitle(scope, at)
			}
		case key == "sends":
			for _, scope := range r.readScopes(subject, key, at) {
				r.addGrant(Grant{scope, wire.ActionSend}, admin.GrantLimits{}, at)
			}
		case key == "titles":
			for _, scope := range r.readScopes(subject, key, at) {
				r.addTitle(scope, at)
			}
		case key == "grants":
			r.readGrants(subject, at, value)
		case key == "quota" && isPattern(subject):
			r.reportAt(at, "", "a pattern cannot have a quota: give each service one, or set default_quota")
		case key == "quota":
			r.readQuota(subject, at)
		case key == "default_quota":
			r.reportAt(at, "", "default_quota must come before the first table")
		default:
			r.reportKey(at, "", key, "owns", "sends", "quota", "grants", "titles")
		}
	}
}

// readScopes returns the valid mailbox patterns in a list such as owns or sends, each paired with subject. It records a
// problem for each other item.
func (r *fileReader) readScopes(subject, key string, at toml.Primitive) (all []Scope) {
	const expected = `%s must be a list of strings, such as ["billing.>"]`
	items, isList := r.decodeValue(at).([]any)
	if !isList {
		r.reportAt(at, "", expected, key)
	}
	for _, item := range items {
		resource, isText := item.(string)
		scope := Scope{subject, resource}
		if !isText {
			r.reportAt(at, "", expected, key)
		} else if err := scope.checkResource(); err != nil {
			r.reportAt(at, resource, "%v", err)
		} else {
			all = append(all, scope)
		}
	}
	return all
}

// readQuota adds an owner's quota to the file, unless the value says that there is no limit or is invalid.
func (r *fileReader) readQuota(owner string, at toml.Primitive) {
	text, isText := r.decodeValue(at).(string)
	size, err := parse.Size(text)
	switch {
	case !isText:
		r.reportAt(at, "", `a quota must be a size in quotes, such as "20GiB"`)
	case parse.IsNoLimit(text):
	case err != nil:
		r.reportAt(at, "", "%v", err)
	case size > schema.MaxAmount:
		r.reportAt(at, "", "a quota can be at most %d bytes", int64(schema.MaxAmount))
	default:
		r.file.quotas[owner] = uint64(size)
	}
}

const grantExample = `{ actions = "send,stat", on = "billing.*" }`

// readGrants adds each item of a service's list of grants to the file.
func (r *fileReader) readGrants(subject string, at, service toml.Primitive) {
	switch list := r.decodeValue(at).(type) {
	case []any:
		for _, item := range list {
			fields, _ := item.(map[string]any)
			r.readGrant(subject, fields, at)
		}
	case []map[string]any: // Each has a header of its own, and the TOML library knows only the line of the last.
		for _, fields := range list {
			r.readGrant(subject, fields, service)
		}
	default:
		r.reportAt(at, "", "grants must be a list, such as [%s]", grantExample)
	}
}

// readGrant adds one item of a grants list to the file, or records its first problem.
func (r *fileReader) readGrant(subject string, fields map[string]any, at toml.Primitive) {
	known, texts := []string{"actions", "on", "rate", "bytes"}, map[string]string{"rate": "none", "bytes": "none"}
	for _, key := range slices.Sorted(maps.Keys(fields)) {
		text, isText := fields[key].(string)
		if !slices.Contains(known, key) {
			r.reportKey(at, key, key, known...)
			return
		} else if !isText {
			r.reportAt(at, key, "%s must be a string in quotes", key)
			return
		}
		texts[key] = text
	}
	if texts["actions"] == "" || texts["on"] == "" {
		r.reportAt(at, texts["on"]+texts["actions"], "a grant needs actions and on, as in %s", grantExample)
		return
	}
	g, limits, wrong := Grant{Scope: Scope{subject, texts["on"]}}, admin.GrantLimits{}, map[string]error{}
	wrong["on"] = g.checkResource()
	g.Actions, wrong["actions"] = wire.ParseActions(strings.ReplaceAll(texts["actions"], " ", ""))
	limits.Messages, wrong["rate"] = ParseRate(texts["rate"])
	limits.Bytes, wrong["bytes"] = ParseByteRate(texts["bytes"])
	for _, key := range known {
		if wrong[key] != nil {
			r.reportAt(at, texts[key], "%v", wrong[key])
			return
		}
	}
	if limits != (admin.GrantLimits{}) && g.Actions&wire.ActionSend == 0 {
		r.reportAt(at, texts["actions"], "only a grant that includes send can have rate limits")
		return
	}
	r.addGrant(g, limits, at)
}

// addGrant adds a grant to the file. It records a problem if the file has the grant already with other rate limits.
func (r *fileReader) addGrant(g Grant, limits admin.GrantLimits, at toml.Primitive) {
	earlier, exists := r.file.grants[g]
	if !exists && len(r.file.grants) == mostRules {
		r.reportExcess(at, g.Resource, "grants")
		return
	}
	if exists && earlier != limits {
		r.reportAt(at, g.Resource, "%s has %s on %s twice, with different rate limits", g.Subject, g.Actions,
			g.Resource)
	}
	r.file.grants[g] = limits
}

// addTitle adds a title to the file.
func (r *fileReader) addTitle(title Scope, at toml.Primitive) {
	if !r.file.titles[title] && len(r.file.titles) == mostRules {
		r.reportExcess(at, title.Resource, "titles")
		return
	}
	r.file.titles[title] = true
}

// reportExcess records a problem for the first grant or title beyond their limit.
func (r *fileReader) reportExcess(at toml.Primitive, resource, what string) {
	if !r.isTooLarge {
		r.reportAt(at, resource, "the file has more than %d %s: use patterns for services and mailboxes", mostRules,
			what)
	}
	r.isTooLarge = true
}
