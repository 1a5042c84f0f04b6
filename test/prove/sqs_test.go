package prove

import (
	"bufio"
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"
)

const sidecarToken = "a-token-for-tests-only-0123456789abcdefghijklmn"

// startSidecar starts a sidecar of the service shop. With a credentials file, it also has the flags of 0.4.0.
func (c *cluster) startSidecar() (stop func()) {
	c.t.Helper()
	return c.startSidecarWith("--token-file")
}

// startSidecarWith is like startSidecar. The flag says which kind of token callSQS has.
func (c *cluster) startSidecarWith(tokenFlag string) (stop func()) {
	c.t.Helper()
	tokenFile := filepath.Join(c.t.TempDir(), "token")
	must(c.t, os.WriteFile(tokenFile, []byte(sidecarToken+"\n"), 0o600))
	flags := "--as shop"
	if usesCredentials(c.Dir) {
		flags = "--context $TREE/shop.creds --sqs-keep-open --sqs-group-batches"
	}
	sidecar := c.prepareCommand(c.t.Context(),
		"sidecar --listen 127.0.0.1:0 --sqs-prefix shop. "+tokenFlag+" "+tokenFile+" "+flags)
	stdout, err := sidecar.StdoutPipe()
	must(c.t, err)
	must(c.t, sidecar.Start())
	ready, err := bufio.NewReader(stdout).ReadString('\n')
	must(c.t, err)
	c.sidecar = field(document(c.t, ready), "url")
	return func() {
		sidecar.Process.Signal(os.Interrupt)
		sidecar.Wait()
		c.sidecar = ""
	}
}

// callSQS returns a sidecar's answer to one action of the SQS API. Unless a sidecar is running, it starts one for this
// action. In the input, $QUEUES stands for the part of a queue's URL before its name.
func (c *cluster) callSQS(action, input string) any {
	c.t.Helper()
	if c.sidecar == "" {
		defer c.startSidecar()()
	}
	url := c.sidecar

	// The signature must have the sidecar's time, which can be that of a release.
	response, err := http.Head(url)
	must(c.t, err)
	response.Body.Close()
	now, err := http.ParseTime(response.Header.Get("Date"))
	must(c.t, err)

	input = strings.ReplaceAll(input, "$QUEUES", url+"/000000000000")
	request, err := http.NewRequestWithContext(c.t.Context(), http.MethodPost, url+"/", strings.NewReader(input))
	must(c.t, err)
	request.Header.Set("Content-Type", "application/x-amz-json-1.0")
	request.Header.Set("X-Amz-Target", "AmazonSQS."+action)
	signRequest(request, input, now)
	return c.fetchDocument(action, request)
}

// getFromSidecar starts a sidecar, and returns its answer for a path of the HTTP API.
func (c *cluster) getFromSidecar(path string) any {
	c.t.Helper()
	defer c.startSidecar()()
	request, err := http.NewRequestWithContext(c.t.Context(), http.MethodGet, c.sidecar+path, nil)
	must(c.t, err)
	request.Header.Set("Authorization", "Bearer "+sidecarToken)
	return c.fetchDocument(path, request)
}

// fetchDocument returns the JSON with which a request succeeds.
func (c *cluster) fetchDocument(what string, request *http.Request) any {
	c.t.Helper()
	response, err := http.DefaultClient.Do(request)
	must(c.t, err)
	defer response.Body.Close()
	output, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		c.t.Fatalf("%s: %s %s %v", what, response.Status, output, err)
	}
	return document(c.t, string(output))
}

// signRequest adds an AWS Signature Version 4.
func signRequest(r *http.Request, body string, now time.Time) {
	const signed = "host;x-amz-date;x-amz-target"
	date := now.Format("20060102T150405Z")
	scope := date[:8] + "/sealmq/sqs/aws4_request"
	canonical := fmt.Appendf(nil, "POST\n/\n\nhost:%s\nx-amz-date:%s\nx-amz-target:%s\n\n%s\n%x",
		r.Host, date, r.Header.Get("X-Amz-Target"), signed, sha256.Sum256([]byte(body)))
	toSign := fmt.Sprintf("AWS4-HMAC-SHA256\n%s\n%s\n%x", date, scope, sha256.Sum256(canonical))
	key := []byte("AWS4" + sidecarToken)
	for _, text := range append(strings.Split(scope, "/"), toSign) {
		mac := hmac.New(sha256.New, key)
		mac.Write([]byte(text))
		key = mac.Sum(nil)
	}
	r.Header.Set("X-Amz-Date", date)
	r.Header.Set("Authorization",
		fmt.Sprintf("AWS4-HMAC-SHA256 Credential=shop/%s, SignedHeaders=%s, Signature=%x", scope, signed, key))
}
