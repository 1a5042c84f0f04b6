package restore

import (
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/internal/backup/destination/s3test"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/parse"
)

func TestKitHeadIsALowerBound(t *testing.T) {
	kit := &backup.Kit{Signer: backup.Signer{1}, Head: backup.Head{Backup: 17, Ledger: 4}, Destination: "/off"}
	for _, c := range []struct {
		signer, expect, want string
		lowerBound           bool
	}{
		{"", "", "17.4", true}, {"", "20.5", "20.5", false}, {"", "20", "20.4", false}, {"", "17.4", "17.4", false},
		{"", "16.4", "16.4", true}, {"", "20.3", "20.3", true}, {"", "0", "0", true},
		{backup.Signer{2}.String(), "", "0.0", true}, {backup.Signer{2}.String(), "3.1", "3.1", false},
	} {
		o := Source{Kit: kit, Signer: c.signer, Head: c.expect}
		if o.FollowKit(); o.Head != c.want || o.IsLowerBound != c.lowerBound {
			t.Errorf("%+v: %s, %v", c, o.Head, o.IsLowerBound)
		}
	}
}

func TestKitReachesItsStoreFromABareMachine(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "key")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	const store = "s3://vault/mq?endpoint=https://127.0.0.1:1"
	kit := &backup.Kit{Destination: store + "&ca=/etc/ca.pem&profile=nodes", StoreCA: []byte("PEM")}
	for from, trusted := range map[string]bool{
		"": true, store + "0&ca=/etc/ca.pem": true, store: false, store + "&ca=/other.pem": false,
	} {
		o := Source{Kit: kit, From: from}
		o.FollowKit()
		if (o.storeCA != nil) != trusted || from == "" && destination.Shown(o.From) != store+"&ca=/etc/ca.pem" {
			t.Errorf("--from %q: %s with %q", from, o.From, o.storeCA)
		}
	}

	server := httptest.NewTLSServer(s3test.New(t))
	defer server.Close()
	stray := filepath.Join(t.TempDir(), "ca.pem")
	kit.Destination = "s3://" + s3test.Bucket + "/mq?endpoint=" + server.URL + "&ca=" + stray
	authority := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	err := os.WriteFile(stray, authority, 0o600)
	if err == nil {
		kit.StoreCA, err = readStoreCA("", kit.Destination)
	}
	if err = errors.Join(err, os.Remove(stray)); err != nil {
		t.Fatal(err)
	}
	o := Source{Kit: kit}
	o.FollowKit()
	if err := o.Read(t.Context(), nil); fail.Explain(err).Code != "kit_foreign" { // it has listed the empty bucket
		t.Errorf("without the file of ca=: %v", err)
	}

	if err := os.WriteFile(stray, []byte("no certificate"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, file := range []string{stray, stray + ".missing", os.DevNull} {
		if _, err := readStoreCA(file, store); err == nil {
			t.Errorf("%s was taken", file)
		}
	}
}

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
		o := Source{Store: clockStore{now: c.there}}
		if compared, err := o.CheckClock(t.Context(), c.made); (err != nil) != c.refused ||
			compared == c.there.IsZero() {
			t.Errorf("%+v: %v, %v", c, compared, err)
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
		if isUnlocatedDamage(outcome) != want {
			t.Errorf("%v: not %v", outcome, want)
		}
	}
}
