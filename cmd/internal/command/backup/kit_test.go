package backup

import (
	"encoding/pem"
	"errors"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/backup/destination"
	"github.com/sealmq/sealmq/internal/backup/destination/s3test"
	"github.com/sealmq/sealmq/manage/fail"
)

func TestKitPassphraseAsPeopleSaveIt(t *testing.T) {
	const want = "b\u00e4r und katze"
	utf16 := "\xff\xfe" + strings.Join(strings.Split("b?r und katze\r\n", ""), "\x00") + "\x00"
	for _, raw := range []string{
		want, want + "\r\n\r\n", "\ufeff" + want + "\n", "ba\u0308r und katze", " " + want + "\t\n",
		strings.Replace(utf16, "?", "\xe4", 1),
	} {
		if got, err := parseKitPassphrase([]byte(raw), false); got != want || err != nil {
			t.Errorf("%q: %q, %v", raw, got, err)
		}
	}
	for _, raw := range []string{
		"", "\n", "too short", want + " ", want + "\n" + want, "b\xe4r und katze", utf16[2:], strings.Repeat(want, 400),
	} {
		if _, err := parseKitPassphrase([]byte(raw), true); err == nil || strings.Contains(err.Error(), "katze") {
			t.Errorf("%.30q: %v", raw, err)
		}
	}
}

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
		o := offsite{kit: kit, signer: c.signer, head: c.expect}
		if o.followKit(); o.head != c.want || o.lowerBound != c.lowerBound {
			t.Errorf("%+v: %s, %v", c, o.head, o.lowerBound)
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
		o := offsite{kit: kit, from: from}
		o.followKit()
		if (o.storeCA != nil) != trusted || from == "" && destination.Shown(o.from) != store+"&ca=/etc/ca.pem" {
			t.Errorf("--from %q: %s with %q", from, o.from, o.storeCA)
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
	o := offsite{kit: kit}
	o.followKit()
	if err := o.with(t.Context(), nil); fail.Explain(err).Code != "kit_foreign" { // it has listed the empty bucket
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
