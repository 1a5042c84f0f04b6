// Package login is the protocol between "sealmq login" and sealmq-web.
//
// The command generates a key and prints a link that names it. The person opens the link and signs in, and the browser
// shows a code. The command exchanges that code and its public key for a certificate. The code travels from the browser
// to the terminal, so a click on somebody else's link gives that party nothing.
package login

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// The paths at sealmq-web.
const (
	PagePath     = "/login"             // for the browser, with the parameter key: a [Fingerprint]
	ExchangePath = "/login/certificate" // for the command, with the form fields code and public_key
)

// Grant is what the command gets for a code.
type Grant struct {
	Name  string    `json:"name"`
	Role  string    `json:"role"`
	Until time.Time `json:"until"`
	Chain string    `json:"chain"` // in PEM form: the certificates of the person and of the issuer

	Cluster string            `json:"cluster"`
	CA      string            `json:"ca"` // in PEM form
	Address string            `json:"address,omitempty"`
	Nodes   map[string]string `json:"nodes,omitempty"`
}

// Refusal is the answer of sealmq-web if it gives no [Grant].
type Refusal struct {
	Status int    `json:"status"`
	Title  string `json:"title"`
	Text   string `json:"text"`
	Hint   string `json:"hint"`
	ID     string `json:"id"` // finds a refusal by the firewall in the log
}

func (r *Refusal) Error() string {
	text := strings.TrimSpace(r.Title + ". " + r.Text)
	if r.ID != "" {
		text += " The id of the refusal is " + r.ID + "."
	}
	return text
}

var hostName = regexp.MustCompile(`^([a-z0-9]([a-z0-9-]*[a-z0-9])?\.)*[a-z]([a-z0-9-]*[a-z0-9])?$`)

// ParseURL checks the URL of a sealmq-web, and returns it in the form in which browsers send it as an origin.
func ParseURL(text string) (*url.URL, error) {
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "https" && u.Scheme != "http" || u.Host == "" {
		return nil, errors.New("must look like https://mq.example.com")
	}
	host := strings.ToLower(u.Hostname())
	port, badPort := strconv.ParseUint(u.Port(), 10, 16)
	switch _, notIP := netip.ParseAddr(host); {
	case notIP == nil:
		return nil, errors.New("must have a host name, because passkeys do not work with an IP address")
	case !hostName.MatchString(host) || len(host) > 200:
		return nil, errors.New("must have a host name of ASCII letters, digits, hyphens and dots")
	case u.Port() != "" && (badPort != nil || port == 0):
		return nil, errors.New("must have a port from 1 to 65535")
	case u.User != nil || strings.Trim(u.Path, "/") != "" || u.RawQuery != "" || u.Fragment != "":
		return nil, errors.New("must have only a scheme, a host and a port")
	case u.Scheme == "http" && host != "localhost":
		return nil, errors.New("must begin with https://, unless its host is localhost")
	}
	if port != 0 && port != map[string]uint64{"http": 80, "https": 443}[u.Scheme] {
		host += ":" + strconv.FormatUint(port, 10)
	}
	return &url.URL{Scheme: u.Scheme, Host: host}, nil
}

// NewKey returns a new public key in DER form, and its private key in PEM form.
func NewKey() (publicKey, keyPEM []byte, err error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return nil, nil, err
	}
	publicKey, err = x509.MarshalPKIXPublicKey(&key.PublicKey)
	return publicKey, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}), err
}

// Fingerprint names a public key, which is in DER form.
func Fingerprint(publicKey []byte) string {
	sum := sha256.Sum256(publicKey)
	return base64.RawURLEncoding.EncodeToString(sum[:])
}

// Link returns the page that shows the code for a public key.
func Link(site *url.URL, publicKey []byte) string {
	return site.String() + PagePath + "?key=" + Fingerprint(publicKey)
}

// NewCode returns a code with 60 random bits.
func NewCode() string {
	text := rand.Text()
	return text[:4] + "-" + text[4:8] + "-" + text[8:12]
}

var (
	retyped  = strings.NewReplacer("-", "", " ", "", "0", "O", "1", "I", "8", "B")
	codeForm = regexp.MustCompile(`^[A-Z2-7]{12}$`)
)

// ParseCode returns a code as [NewCode] wrote it. It accepts any case, and digits for the letters that they resemble.
func ParseCode(typed string) (code string, ok bool) {
	text := retyped.Replace(strings.ToUpper(strings.TrimSpace(typed)))
	if !codeForm.MatchString(text) {
		return "", false
	}
	return text[:4] + "-" + text[4:8] + "-" + text[8:], true
}

// Exchange asks sealmq-web for the certificate of a public key. If sealmq-web declines, the error is a [*Refusal].
func Exchange(ctx context.Context, site *url.URL, code string, publicKey []byte) (*Grant, error) {
	form := url.Values{"code": {code}, "public_key": {base64.RawURLEncoding.EncodeToString(publicKey)}}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, site.String()+ExchangePath,
		strings.NewReader(form.Encode()))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	request.Header.Set("Accept", "application/json")
	request.Close = true
	direct := http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	response, err := direct.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	body := json.NewDecoder(io.LimitReader(response.Body, 1<<20))
	if response.StatusCode != http.StatusOK {
		refusal := &Refusal{Status: response.StatusCode}
		if body.Decode(refusal) != nil || refusal.Title == "" {
			refusal.Title = fmt.Sprintf("%s answered with the HTTP status %d", site, response.StatusCode)
		}
		return nil, refusal
	}
	grant := new(Grant)
	if err := body.Decode(grant); err != nil || grant.Chain == "" {
		return nil, fmt.Errorf("%s does not answer like sealmq-web", site)
	}
	return grant, nil
}
