package backup

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/manage/parse"
)

type clockStore struct {
	destination.Store
	now time.Time
}

func (s clockStore) Now(context.Context) (time.Time, error) { return s.now, nil }

func TestRestoreRefusesAClockThatIsOff(t *testing.T) {
	now, none := time.Now(), time.Time{}
	for _, c := range []struct {
		there, made time.Time
		refused     bool
	}{
		{now, now.Add(-parse.Day), false}, {none, now, false},
		{now.Add(20 * time.Minute), now, true}, {now.Add(-365 * parse.Day), none, true},
		{none, now.Add(time.Hour), true},
	} {
		o := offsite{store: clockStore{now: c.there}}
		if compared, err := o.checkClock(t.Context(), c.made); (err != nil) != c.refused ||
			compared == c.there.IsZero() {
			t.Errorf("%+v: %v, %v", c, compared, err)
		}
	}
}

func TestKeyFilesAsPeopleSaveThem(t *testing.T) {
	for _, text := range []string{"a\nb", "# mine\r\n a \r\n\r\nb\r\n", "\ufeffa\rb", "\xff\xfea\x00\n\x00b\x00"} {
		if lines, err := keyLines(strings.NewReader(text)); err != nil || !slices.Equal(lines, []string{"a", "b"}) {
			t.Errorf("%q: %q, %v", text, lines, err)
		}
	}
}

func TestDamageThatNamesNoFile(t *testing.T) {
	for outcome, want := range map[error]bool{
		fmt.Errorf("the rows of group 1 are %w: their digest differs", backup.ErrDamaged): true,
		&backup.Fault{Name: "run/a/rows-b", State: backup.ErrDamaged}:                     false,
		fmt.Errorf("%w: %w", backup.ErrLedger, backup.ErrDamaged):                         false,
		backup.ErrUnread: false,
	} {
		if contradictsItself(outcome) != want {
			t.Errorf("%v: not %v", outcome, want)
		}
	}
}

func TestKeyFileWithoutEnd(t *testing.T) {
	if _, err := keyLines(rand.Reader); err == nil || !strings.Contains(err.Error(), "larger than 1 MiB") {
		t.Error(err)
	}
}

func TestSSHKeyIsNotTakenForAPath(t *testing.T) {
	if _, err := readRecipients([]string{"ssh-ed25519 AAAAC3Nza"}); err == nil ||
		!strings.Contains(err.Error(), "an SSH key") {
		t.Error(err)
	}
}
