package prove

import (
	"bufio"
	"crypto/hmac"
	"crypto/sha1"
	"encoding/base32"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const (
	webProgram  = "sealmq-web"
	webPassword = "a password for tests only"
)

// website is a running sealmq-web.
type website struct {
	t   *testing.T
	url string
}

// startWeb starts the sealmq-web that is beside the cluster's program, with the files in the directory web.
func (c *cluster) startWeb() (site website, stop func()) {
	c.t.Helper()
	free, err := net.Listen("tcp", "127.0.0.1:0")
	must(c.t, err)
	site = website{c.t, fmt.Sprint("http://localhost:", free.Addr().(*net.TCPAddr).Port)}
	config := filepath.Join(c.Dir, "web", "web.toml")
	must(c.t, os.WriteFile(config, fmt.Appendf(nil, "url = %q\nlisten = %q\n", site.url, free.Addr()), 0o600))
	free.Close()

	web := exec.CommandContext(c.t.Context(), filepath.Join(filepath.Dir(c.Binary), webProgram), "--config", config)
	web.Stderr = c.t.Output()
	stdout, err := web.StdoutPipe()
	must(c.t, err)
	must(c.t, web.Start())
	if _, err := bufio.NewReader(stdout).ReadString('\n'); err != nil {
		c.t.Fatalf("%s has not started: %v", webProgram, web.Wait())
	}
	return site, func() {
		web.Process.Signal(os.Interrupt)
		web.Wait()
	}
}

// postForm returns the page that answers a form, which must have the given status.
func (w website) postForm(path string, form url.Values, status int) string {
	w.t.Helper()
	browser := http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	response, err := browser.PostForm(w.url+path, form)
	must(w.t, err)
	defer response.Body.Close()
	page, err := io.ReadAll(response.Body)
	if strings.HasPrefix(strings.TrimPrefix(response.Header.Get("Location"), w.url), "/signin") {
		w.t.Fatalf("%s leads back to the sign-in", path)
	}
	if err != nil || response.StatusCode != status {
		w.t.Fatalf("%s: %s %s %v", path, response.Status, page, err)
	}
	return string(page)
}

// oneTimeCode returns the TOTP code for the site's time, which can be that of a release.
func (w website) oneTimeCode(seed string) string {
	w.t.Helper()
	response, err := http.Head(w.url + "/signin")
	must(w.t, err)
	response.Body.Close()
	now, err := http.ParseTime(response.Header.Get("Date"))
	must(w.t, err)
	key, err := base32.StdEncoding.DecodeString(strings.ReplaceAll(seed, " ", ""))
	must(w.t, err)
	mac := hmac.New(sha1.New, key)
	mac.Write(binary.BigEndian.AppendUint64(nil, uint64(now.Unix()/30)))
	sum := mac.Sum(nil)
	return fmt.Sprintf("%06d", binary.BigEndian.Uint32(sum[sum[len(sum)-1]&0xf:])&0x7fffffff%1_000_000)
}

func (c *cluster) seedFile(person string) string { return filepath.Join(c.Dir, person+".totp") }

// enrolPerson adds an account with a password, and keeps its TOTP seed in the cluster's directory.
func (c *cluster) enrolPerson(name string) {
	site, stop := c.startWeb()
	defer stop()
	invitation := field(c.command("account add " + name + " --role operator")[0], "code")
	page := site.postForm("/new/password/form", url.Values{"invitation": {invitation}}, http.StatusOK)
	seed := regexp.MustCompile(`id="seed">([^<]+)`).FindStringSubmatch(page)[1]
	ticket := regexp.MustCompile(`name="ticket" value="([^"]+)`).FindStringSubmatch(page)[1]
	site.postForm("/new/password", url.Values{
		"invitation": {invitation}, "ticket": {ticket}, "password": {webPassword}, "repeated": {webPassword},
		"code": {site.oneTimeCode(seed)},
	}, http.StatusSeeOther)
	must(c.t, os.WriteFile(c.seedFile(name), []byte(seed), 0o600))
}

// signIn fails the test unless a person from enrolPerson can sign in.
func (c *cluster) signIn(name string) {
	site, stop := c.startWeb()
	defer stop()
	code := site.oneTimeCode(string(read(c.seedFile(name))))
	site.postForm("/signin/password", url.Values{"name": {name}, "password": {webPassword}, "code": {code}},
		http.StatusSeeOther)
}
