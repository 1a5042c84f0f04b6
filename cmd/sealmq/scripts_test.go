package main

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	"github.com/rogpeppe/go-internal/testscript"

	"github.com/sealmq/sealmq/cmd/internal/clitest"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
)

func TestScripts(t *testing.T) {
	t.Parallel()
	// Scripts that compile a page's programs share the caches of this build, and download nothing.
	out, err := exec.Command("go", "env", "-json", "GOCACHE", "GOMODCACHE", "GOFLAGS", "CGO_ENABLED").Output()
	goEnv := map[string]string{"GOPROXY": "off", "GOTOOLCHAIN": "local"}
	if err != nil || json.Unmarshal(out, &goEnv) != nil {
		t.Fatalf("go env: %v %s", err, out)
	}
	clitest.RunScripts(t, testscript.Params{
		Dir:           filepath.Join("testdata", "script"),
		UpdateScripts: *update,
		Setup: func(e *testscript.Env) error {
			e.Setenv("STANDINS", clitest.Path("cmd/sealmq/testdata/standins"))
			for name, value := range goEnv {
				e.Setenv(name, value)
			}
			e.Setenv("TOMORROW", time.Now().Add(24*time.Hour).UTC().Format(time.RFC3339))
			return nil
		},
		Cmds: clitest.Commands{
			"lasts": lasts, "aged": aged, "ended": endedCertificate,
			"weaken": weaken, "rewrite": rewrite, "hosts": certificateHosts,
			"unmarked": unmarked, "follow": follow, "scrapes": scrapes, "agedstatement": agedStatement,
		},
	})
}

// weaken KIT PASSPHRASE_FILE: encrypts a recovery kit again with the lowest work factor of scrypt. Every command that
// opens a kit as it was written spends half a second of CPU time and 128 MiB on its passphrase.
func weaken(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: weaken KIT PASSPHRASE_FILE")
	}
	passphrase := strings.TrimSpace(ts.ReadFile(args[1]))
	identity, err := age.NewScryptIdentity(passphrase)
	ts.Check(err)
	archive, err := age.Decrypt(strings.NewReader(ts.ReadFile(args[0])), identity)
	ts.Check(err)
	recipient, err := age.NewScryptRecipient(passphrase)
	ts.Check(err)
	recipient.SetWorkFactor(1)
	var kit bytes.Buffer
	w, err := age.Encrypt(&kit, recipient)
	ts.Check(err)
	_, err = io.Copy(w, archive)
	ts.Check(errors.Join(err, w.Close()))
	ts.Check(os.WriteFile(ts.MkAbs(args[0]), kit.Bytes(), 0o600))
}

// aged DAYS CERTIFICATE AUTHORITY: signs a certificate again as it would be had it been made that many days earlier.
func aged(ts *testscript.TestScript, neg bool, args []string) {
	days, err := strconv.Atoi(args[0])
	ts.Check(err)
	signAgain(ts, args[1], args[2], func(leaf *x509.Certificate) {
		leaf.NotBefore, leaf.NotAfter = leaf.NotBefore.AddDate(0, 0, -days), leaf.NotAfter.AddDate(0, 0, -days)
		const form = "20060102150405Z"
		if issued, err := time.Parse(form, leaf.Subject.SerialNumber); err == nil { // an authority has none
			leaf.RawSubject, leaf.Subject.SerialNumber = nil, issued.AddDate(0, 0, -days).Format(form)
		}
	})
}

// agedstatement DAYS DIRECTORY TEXT: signs the titles for a pattern, or a signed name, again as they would be had they
// been given that many days earlier.
func agedStatement(ts *testscript.TestScript, neg bool, args []string) {
	days, err := strconv.Atoi(args[0])
	ts.Check(err)
	key, err := pki.ReadSigningKey(ts.MkAbs(args[1] + "/org.key"))
	ts.Check(err)
	paths, err := filepath.Glob(ts.MkAbs(args[1] + "/signed/[nt]*/*.pem"))
	ts.Check(err)
	for _, path := range paths {
		block, _ := pem.Decode([]byte(ts.ReadFile(path)))
		s, err := org.Parse(block.Bytes)
		ts.Check(err)
		if cmp.Or(s.Resource, s.Subject) != args[2] {
			continue
		}
		s.Issued, s.Until = s.Issued.AddDate(0, 0, -days), s.Until.AddDate(0, 0, -days)
		if s.Kind == org.Title { // A name would yield to the later one in its certificate.
			s.Since = s.Since.AddDate(0, 0, -days)
		}
		ts.Check(s.Sign(key))
		block.Bytes = s.Marshal()
		ts.Check(os.WriteFile(path, pem.EncodeToMemory(block), 0o600))
	}
}

// unmarked AUTHORITY CERTIFICATE...: signs certificates again with a serial number as 0.3.0 and earlier chose them.
func unmarked(ts *testscript.TestScript, neg bool, args []string) {
	for _, file := range args[1:] {
		signAgain(ts, file, args[0], func(leaf *x509.Certificate) { leaf.SerialNumber.Rsh(leaf.SerialNumber, 2) })
	}
}

// ended CERTIFICATE AUTHORITY: signs a certificate again so that it has ended a minute ago.
func endedCertificate(ts *testscript.TestScript, neg bool, args []string) {
	signAgain(ts, args[0], args[1], func(leaf *x509.Certificate) { leaf.NotAfter = time.Now().Add(-time.Minute) })
}

// lasts DAYS CERTIFICATE: checks that a certificate ends in so many days.
func lasts(ts *testscript.TestScript, neg bool, args []string) {
	c, err := pki.ParseCertificate([]byte(ts.ReadFile(args[1])))
	ts.Check(err)
	if days := time.Until(c.Until).Round(24*time.Hour) / (24 * time.Hour); strconv.Itoa(int(days)) != args[0] {
		ts.Fatalf("it ends in %d days", days)
	}
}

func signAgain(ts *testscript.TestScript, file, ca string, change func(*x509.Certificate)) {
	file = ts.MkAbs(file)
	authority, err := tls.LoadX509KeyPair(ts.MkAbs(ca+".crt"), ts.MkAbs(ca+".key"))
	ts.Check(err)
	block, _ := pem.Decode([]byte(ts.ReadFile(file)))
	leaf, err := x509.ParseCertificate(block.Bytes)
	ts.Check(err)
	change(leaf)
	block.Bytes, err = x509.CreateCertificate(rand.Reader, leaf, authority.Leaf, leaf.PublicKey, authority.PrivateKey)
	ts.Check(err)
	ts.Check(os.WriteFile(file, pem.EncodeToMemory(block), 0o600))
}

// rewrite FILE PATTERN REPLACEMENT: replaces all matches of a regular expression in a file.
func rewrite(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 3 {
		ts.Fatalf("usage: rewrite FILE PATTERN REPLACEMENT")
	}
	pattern, text := regexp.MustCompile(args[1]), ts.ReadFile(args[0])
	if !pattern.MatchString(text) {
		ts.Fatalf("nothing in %s matches %#q", args[0], pattern)
	}
	ts.Check(os.WriteFile(ts.MkAbs(args[0]), []byte(pattern.ReplaceAllString(text, args[2])), 0o600))
}

// hosts FILE HOST...: checks that a certificate is valid for exactly these hosts.
func certificateHosts(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: hosts FILE HOST...")
	}
	file, err := pki.ReadCertificate(ts.MkAbs(args[0]))
	ts.Check(err)
	c, err := x509.ParseCertificate(file.DER())
	ts.Check(err)
	for _, host := range args[1:] {
		ts.Check(c.VerifyHostname(host))
	}
	if len(c.DNSNames)+len(c.IPAddresses) != len(args[1:]) {
		ts.Fatalf("the certificate is for %v and %v", c.DNSNames, c.IPAddresses)
	}
}
