package outbox

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/manage/fail"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/test/testkit/pgtest"
)

func TestMistypedAddressPutsNoPasswordIntoALog(t *testing.T) {
	server := postgres.Server(t)
	own := Try(url.Parse(server.CreateDatabase(t))).In(t)
	password, _ := own.User.Password()
	// Whatever an address lacks leads to the test's server.
	for name, value := range map[string]string{
		"PGHOST": own.Hostname(), "PGPORT": own.Port(), "PGUSER": own.User.Username(), "PGPASSWORD": password,
		"PGDATABASE": own.Path[1:], "PGSSLMODE": "disable",
	} {
		t.Setenv(name, value)
	}
	for _, address := range []string{
		"postgresql+psycopg://relay:hunter2@HOST/shop?sslmode=disable", "POSTGRES://relay:hunter2@HOST/shop?a=b",
		"jdbc:postgresql://relay:hunter2@HOST/shop?a=b", `"postgres://relay:hunter2@HOST/shop?a=b"`,
		"x postgres://relay:hunter2@HOST/shop?a=b", "postgres:/relay:hunter2@HOST/shop?a=b",
		"postgres:///relay:hunter2@HOST/shop", "postgres://relay:x@hunter2@HOST/shop",
		"postgres:///relay:hunter2%40@HOST/shop", "postgres://relay;hunter2@HOST/shop",
		"postgres://localhost:1/hunter2@HOST/shop", "dbname='postgres://relay:hunter2@HOST/shop'",
		"postgres://HOST/shop&password=hunter2", "postgres://HOST/shop?user=relay;password=hunter2",
		"postgres://HOST/shop?work_mem=64?password=hunter2",
		"postgres://HOST/shop?sslmode=verify-full&sslrootcert=/absent?password=hunter2",
		"SEALMQ_DATABASE=postgres://relay:hunter2@HOST/shop", "dbname=postgres://relay:hunter2@HOST/shop",
		"user= password=hunter2", "host=127.0.0.1;password=hunter2", "user=relay,password=hunter2",
	} {
		db, err := Open(strings.Replace(address, "HOST", own.Host, 1), DefaultSchema)
		if err == nil {
			db.Close()
			t.Errorf("%s is accepted", address)
		} else if p := fail.Explain(err); p.Exit != fail.ExitUsage || strings.Contains(p.Message+p.Hint, "hunter2") {
			t.Errorf("%s: %v", address, err)
		}
	}

	// Nothing tells these from a name, so they reach the server. The relay's own log must not have them.
	pooler := Try(url.Parse(server.StartPooler(t, own.String()))).In(t).Host
	closed := Try(net.Listen("tcp", "127.0.0.1:0")).In(t)
	Check(t, closed.Close())
	for _, address := range []string{
		"postgres://relayhunter2@" + own.Host, "postgres://" + own.Host + "/hunter2", "postgres://hunter2@" + pooler,
		"postgres://hunter2@" + closed.Addr().String(), "postgres://hunter2@" + own.Host + "?sslmode=require",
	} {
		if _, err := openDatabase(t, address).ReadStatus(t.Context()); err == nil ||
			strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: %v", address, err)
		}
	}

	t.Setenv("PGDATABASE", "odd=name")
	for _, address := range []string{
		"postgres://me%40example.com:p%40ss%3A@[::1]:5432/my-db?options=-c%20a.b%3D1", "user=me@example.com", "",
		"postgres://team%3Arelay@localhost/a%3Bb%3Dc%40d", "postgres://team%3ame%40example.com:pw@localhost/a:b",
		"user='team:me@example.com' dbname='a;b=c@d'", "user=CN=relay dbname=shop@eu", "dbname=compass:prod",
		"postgres://localhost/shop?application_name=relay:shop@pod-1", "options='-c app.bypass=on'",
	} {
		if db, err := Open(address, DefaultSchema); err != nil {
			t.Errorf("%s: %v", address, err)
		} else {
			db.Close()
		}
	}
	if _, err := FormatSQL("compass:prod", Roles{Relay: "team:me@example.com"}); err != nil {
		t.Error(err)
	}

	// Without any other password, this is a user and a password that were encoded as one.
	t.Setenv("PGPASSWORD", "")
	if _, err := Open("postgres://relay%3Ahunter2@"+own.Host+"/shop", DefaultSchema); err == nil {
		t.Error("an encoded password is accepted as a user")
	}
}

// A pipe is such a file too.
func TestPasswordFileMayBeReadableOnlyOnce(t *testing.T) {
	t.Parallel()
	o, file := newTables(t, postgres.Server(t)), filepath.Join(t.TempDir(), "passwords")
	address := strings.Replace(o.loginAs("once"), ":secret-word", "", 1) + "&passfile=" + file
	Try(o.Init(t.Context(), Roles{Relay: "once"})).In(t)
	Check(t, os.WriteFile(file, []byte("*:*:*:*:secret-word"), 0o600))
	db := openDatabase(t, address)
	Check(t, os.Remove(file))
	Try(db.ReadStatus(t.Context())).In(t)
}

// newCertificate returns a certificate for loopback that signs itself, and its key.
func newCertificate(t *testing.T) (certificate, key []byte) {
	private := Try(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)).In(t)
	template := &x509.Certificate{NotAfter: time.Now().Add(time.Hour), IPAddresses: []net.IP{{127, 0, 0, 1}}}
	signed := Try(x509.CreateCertificate(rand.Reader, template, template, private.Public(), private)).In(t)
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: signed}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: Try(x509.MarshalPKCS8PrivateKey(private)).In(t)})
}

func TestChangedCertificateTakesEffect(t *testing.T) {
	t.Parallel()
	server, root := pgtest.Start(t), filepath.Join(t.TempDir(), "root.crt")
	o := newTables(t, server)
	o.exec(`ALTER SYSTEM SET ssl = on`)
	changeAtServer := func() []byte {
		certificate, key := newCertificate(t)
		server.WriteDataFile(t, "server.crt", certificate)
		server.WriteDataFile(t, "server.key", key)
		server.Restart(t)
		return certificate
	}
	Check(t, os.WriteFile(root, changeAtServer(), 0o600))
	db := openDatabase(t, strings.Replace(o.url, "sslmode=disable", "sslmode=verify-full&sslrootcert="+root, 1))
	Try(db.ReadStatus(t.Context())).In(t)
	newer := changeAtServer()
	Eventually(t, "the refusal", func() bool {
		_, err := db.ReadStatus(t.Context())
		return err != nil && strings.Contains(err.Error(), "certificate")
	})
	Check(t, os.WriteFile(root, newer, 0o600))
	Try(db.ReadStatus(t.Context())).In(t)
}
