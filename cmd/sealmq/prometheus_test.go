package main

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"io"
	"net/http"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"github.com/rogpeppe/go-internal/testscript"
)

// scrapes CONFIG N: checks that a configuration of Prometheus has N targets, and that its files get metrics from each.
func scrapes(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: scrapes CONFIG N")
	}
	config := ts.ReadFile(args[0])
	read := func(key string) []byte {
		path := regexp.MustCompile(`\s` + key + `: \[?([^]\s]+)`).FindStringSubmatch(config)
		if path == nil {
			ts.Fatalf("%s has no %s", args[0], key)
		}
		return []byte(ts.ReadFile(filepath.Join(filepath.Dir(args[0]), path[1])))
	}
	certificate, err := tls.X509KeyPair(read("cert_file"), read("key_file"))
	ts.Check(err)
	secure := &tls.Config{Certificates: []tls.Certificate{certificate}, RootCAs: x509.NewCertPool()}
	secure.RootCAs.AppendCertsFromPEM(read("ca_file"))
	scraper := http.Client{Transport: &http.Transport{TLSClientConfig: secure, DisableKeepAlives: true}}

	var groups []struct{ Targets []string }
	ts.Check(json.Unmarshal(read("files"), &groups))
	var targets []string
	for _, group := range groups {
		targets = append(targets, group.Targets...)
	}
	if strconv.Itoa(len(targets)) != args[1] {
		ts.Fatalf("the targets are %q", targets)
	}
	for _, target := range targets {
		response, err := scraper.Get("https://" + target + "/metrics")
		ts.Check(err)
		metrics, err := io.ReadAll(response.Body)
		response.Body.Close()
		ts.Check(err)
		if !strings.Contains(string(metrics), "\nsealmq_") {
			ts.Fatalf("%s answers %s: %.200s", target, response.Status, metrics)
		}
	}
}
