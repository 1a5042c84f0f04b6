package service

import (
	"context"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/access"
	"github.com/sealmq/sealmq/manage/organisation"
	"github.com/sealmq/sealmq/manage/renewal"
	"github.com/sealmq/sealmq/wire"
)

// snapshotCA copies the CA directory, and returns a function that puts the copy in its place.
func (s site) snapshotCA() (goBack func()) {
	saved := map[string][]byte{}
	s.ok(files.WalkDir(s.ca, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			saved[path], err = files.ReadFile(path)
		}
		return err
	}))
	return func() {
		s.ok(files.RemoveAll(s.ca))
		for path, content := range saved {
			s.ok(durable.MkdirAll(filepath.Dir(path), 0o700))
			s.ok(durable.Replace(path, content))
		}
	}
}

func (s site) passDays(days time.Duration) {
	s.ok(s.world.Hop(s.ctx, days*24*time.Hour))
	s.ok(admin.New(s.world.Admin()).ConfirmClock(s.ctx))
}

// renewsWith runs a plain renewal, and checks whether it warns of "org adopt", and whether it fails.
func (s site) renewsWith(warning, failure bool) {
	s.Helper()
	var said strings.Builder
	say := func(format string, args ...any) { fmt.Fprintf(&said, format+"\n", args...) }
	report, err := (&renewal.Renewal{CA: s.ca, Timeout: time.Minute, Say: say}).Run(s.ctx, nil)
	s.ok(err)
	const cure = "sealmq org adopt"
	if strings.Contains(said.String(), cure) != warning || (len(report.Failed) > 0) != failure ||
		strings.Contains(fmt.Sprint(report.Failed), cure) != failure {
		s.Fatalf("want a warning: %v, and a failure: %v. Got %q and %v", warning, failure, &said, report.Failed)
	}
}

func (s site) organisationOperator() *organisation.Operator {
	return &organisation.Operator{
		Dir: s.ca, Say: s.Logf, Warn: func(text string) { s.Error(text) },
		Renewal: &renewal.Renewal{Timeout: time.Minute, Say: s.Logf},
		WithClient: func(ctx context.Context, do func(context.Context, *client.Client) error) error {
			return do(ctx, s.world.Admin())
		},
	}
}

// adopts runs "org adopt", and checks what it lists. A name is given alone, and a title as NAME:PATTERN.
func (s site) adopts(confirmed bool, want ...string) {
	s.Helper()
	d, err := s.organisationOperator().Adopt(s.ctx, s.openOrganisation(), confirmed)
	s.ok(err)
	var got []string
	for _, item := range d.Items {
		got = append(got, strings.TrimSuffix(item.Name+":"+item.Owns, ":"))
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		s.Fatalf("org adopt lists %v instead of %v", got, want)
	}
}

func TestOldCopyOfTheRegisterLetsNoTitleExpire(t *testing.T) {
	simulate(t, func(s site) {
		for _, name := range []string{"billing", "shop"} { // The cluster learns their certificates.
			s.ok(s.connect(name).Close())
		}
		goBack := s.snapshotCA()
		billing := s.spec("billing", "shop.>")
		billing.Owns = append(billing.Owns, "invoices.>")
		s.ok(s.operator().Add(s.ctx, billing))
		s.ok(s.operator().Add(s.ctx, s.spec("shop", "invoices.>")))
		goBack()

		s.renewsWith(true, false)
		s.passDays(330)
		s.renewsWith(false, true)
		s.renewsWith(false, true)
		s.adopts(false, "billing:invoices.>")
		s.renewsWith(false, true)
		s.adopts(true, "billing:invoices.>")
		s.renewsWith(false, false)

		s.passDays(40)
		owner := s.connect("billing")
		s.create(owner, "invoices.in")
		s.send(s.connect("shop"), "invoices.in")
		s.take(owner, "invoices.in")
	})
}

func TestOldCopyOfTheRegisterReadsEveryPage(t *testing.T) {
	simulate(t, func(s site) {
		goBack := s.snapshotCA()
		s.ok(s.applyTitles(1, wire.StatementItems+10, access.Add))
		goBack()
		d, err := s.organisationOperator().Adopt(s.ctx, s.openOrganisation(), false)
		if s.ok(err); len(d.Items) != wire.StatementItems+10 {
			s.Errorf("org adopt lists %d titles", len(d.Items))
		}
	})
}

func TestOldCopyOfTheRegisterLetsNoNameExpire(t *testing.T) {
	simulate(t, func(s site) {
		goBack := s.snapshotCA()
		s.passDays(1)
		// No certificate has the new key of shop, so only the cluster knows that it is signed.
		s.ok(s.rekey(s.ctx, "shop", client.FromContext(s.path("shop"))))
		parts, err := credentials.Parse(s.read("shop"))
		s.ok(err)
		_, key, _, err := envelope.PublicIdentity(parts[credentials.Identity])
		s.ok(err)
		_, err = s.organisationOperator().SignName(s.ctx, s.openOrganisation(), "shop", key, 0, true)
		s.ok(err)
		goBack()

		s.renewsWith(true, false)
		s.passDays(330)
		s.renewsWith(false, true)
		s.adopts(false, "shop")
		s.adopts(true, "shop")
		s.renewsWith(false, false)

		s.passDays(40)
		owner := s.connect("billing")
		s.create(owner, "billing.in")
		s.send(s.connect("shop"), "billing.in")
		if !s.take(owner, "billing.in").Signed {
			s.Error("the sender is not signed")
		}
	})
}
