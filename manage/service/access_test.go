package service

// These tests of package access are here to share the simulated site.

import (
	"context"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"golang.org/x/text/encoding/unicode"

	"github.com/sealmq/sealmq/manage/access"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/ops"
)

const (
	narrowAccess = `[service.billing]
owns = ["billing.>"]
quota = "1GiB"

[service.shop]
grants = [{ actions = "send,stat", on = "billing.in", rate = "5/s" }]
`
	wideAccess = `default_quota = "2GiB"

[service.billing]
owns = ["billing.>", "tax.>"]

[service.shop]
owns = ["shop.>"]
sends = ["billing.>"]
`
)

func readAccess(t *testing.T, text string) (*access.File, error) {
	path := filepath.Join(t.TempDir(), "access.toml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return access.ReadFile(path)
}

func TestAccessFileAsPeopleSaveIt(t *testing.T) {
	want, err := readAccess(t, narrowAccess)
	if err != nil {
		t.Fatal(err)
	}
	utf16, _ := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(narrowAccess)
	for _, text := range []string{
		"\ufeff" + strings.ReplaceAll(narrowAccess, "\n", "\r\n"),
		strings.ReplaceAll(narrowAccess, "\n", " # it's [a \"note"+strings.Repeat(".[", 20)+"\n"),
		strings.ReplaceAll(strings.TrimSpace(narrowAccess), `"`, "'"),
		utf16,
		"service.billing = { owns = ['billing.>'], quota = '1024 MiB' }\n" +
			"[[service.shop.grants]]\nactions = 'stat, send'\non = 'billing.in'\nrate = '5'\n",
	} {
		if got, err := readAccess(t, text); !reflect.DeepEqual(got, want) {
			t.Errorf("%q: got %+v, %v", text, got, err)
		}
	}
}

func TestAccessFileErrorsNameTheirLine(t *testing.T) {
	const head = "# \"B\"\r\n[service.a]\n"
	for text, want := range map[string]string{
		head + `own = ["a"]`:                                   `:3: unknown key "own"; did you mean owns?`,
		head + `Owns = ["a"]`:                                  `:3: unknown key "Owns"`,
		head + `owns = "a"`:                                    ":3: owns must be a list",
		head + "owns = [\n'a', # 'B'\n'B',\n]":                 `:5: "B" is neither`,
		head + "sends = ['a.>.b']":                             `:3: "a.>.b" is neither`,
		head + "sends = [1]":                                   ":3: sends must be a list",
		head + "sends = ['a',":                                 ":3: ",
		head + "quota = 5":                                     ":3: a quota must be a size",
		head + "quota = '5 KB'":                                `:3: "5 KB" is not a size`,
		head + "default_quota = '1GiB'":                        ":3: default_quota must come before",
		head + "[service.a]":                                   ":3: ",
		head + "[service.b.c.d]":                               `:3: unknown key "c". A name with a dot needs quotes`,
		head + "[services.b]":                                  `:3: unknown key "services"`,
		head + "[service.'operator/b']":                        `:3: "operator/b" is neither`,
		head + "[service.'b.*']\nquota = '1GiB'":               ":4: a pattern cannot have a quota",
		head + "[service.'b.>']\nowns = ['{self}']":            ":4: {self} needs",
		head + "grants = [\n{ on = 'a' }]":                     ":4: a grant needs actions and on",
		head + "grants = [\n{ on = 'a', action = 'send' }]":    `:4: unknown key "action"`,
		head + "grants = [\n{ on = 'a', actions = 'read' }]":   `:4: unknown action "read"`,
		head + "grants = [{on='a', actions='ack', rate='1'}]":  ":3: only a grant that includes send",
		head + "grants = [{on='a', actions='send', rate='0'}]": `:3: "0" must be a rate`,
		head + "# b\rowns = ['a']":                             ":3: this is not TOML",
		head + "# caf\xe9":                                     ":3: this is not UTF-8",
		head + "a = " + strings.Repeat("{a=", 1e5):             ":3: this is not TOML",
		head + strings.Repeat("a.", 1e5) + "a = 1":             `:3: unknown key "a"`,
		"service = 1":                                          ":1: each service needs a table",

		head + "sends = ['a']\ngrants = [{on='a', actions='send', rate='1'}]":          ":4: a has send on a twice",
		head + "[[service.a.grants]]\non = 'B'\nactions = 'ack'\n[[service.a.grants]]": `:4: "B" is neither`,
	} {
		if _, err := readAccess(t, text); err == nil || !strings.Contains(err.Error(), "access.toml"+want) {
			t.Errorf("%.80q: got %v, want %s", text, err, want)
		}
	}
}

func TestCutOffFileIsNoticed(t *testing.T) {
	export := strings.TrimSpace(api.Text(api.Access{DefaultQuotaBytes: 10, Services: []api.ServiceAccess{
		{Name: "a", Owns: []string{"a.>"}, QuotaBytes: 1 << 30}, {Name: "b", Sends: []string{"a.x", "a.y"}},
	}}))
	isWhole := func(text string) bool {
		f, err := readAccess(t, text)
		return err == nil && !f.MayBeCutOff
	}
	for _, text := range []string{export, narrowAccess + api.AccessLastLine} {
		for end := range len(text) + 1 {
			if isWhole(text[:end]) != (end == len(text)) {
				t.Errorf("misjudged %q", text[:end])
			}
		}
	}
	if !isWhole(export + " \r\n\r\n") {
		t.Error("empty lines at the end count as a cut")
	}
	if isWhole(export + "\n[service.c]\n") {
		t.Error("a table after the last line counts as whole")
	}
}

// The cluster goes back and forth between two files, and each first attempt has a little more time than the last.
func TestInterruptedApplyIsFinishedByARepeat(t *testing.T) {
	narrow, _ := readAccess(t, narrowAccess)
	wide, _ := readAccess(t, wideAccess)
	simulate(t, func(s site) {
		o := s.operator()
		cluster := access.Cluster{
			Env:    ops.Env{Timeout: time.Minute, Say: func(string, ...any) {}},
			Client: o.Client, Context: o.Context, CA: o.CA,
		}
		compare := func(f *access.File) *access.Plan {
			plan, err := cluster.Compare(s.ctx, f, access.Prune)
			s.ok(err)
			return plan
		}
		billing := s.connect("billing")
		s.create(billing, "billing.in")
		s.send(s.connect("shop"), "billing.in")
		halfDone := 0
		for limit, interrupted := 100*time.Microsecond, true; interrupted; limit += limit / 2 {
			interrupted = false
			for _, f := range []*access.File{narrow, wide} {
				plan := compare(f)
				briefly, cancel := context.WithTimeout(s.ctx, limit)
				if plan.Apply(briefly) != nil {
					interrupted = true
					halfDone += min(plan.Describe().Count(api.AccessDone), 1)
				}
				cancel()
				time.Sleep(time.Second) // The last request may still be on its way.
				s.ok(compare(f).Apply(s.ctx))
				if left := compare(f).Describe(); len(left.Items) > 0 {
					s.Fatalf("after %v:\n%s", limit, api.Text(left))
				}
			}
		}
		if halfDone == 0 {
			s.Error("no run was interrupted between its steps")
		}
		s.take(billing, "billing.in")
	})
}
