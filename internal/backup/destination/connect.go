package destination

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"
)

// usualRegion is what stores without regions expect.
const usualRegion = "us-east-1"

// A client signs for one region.
type client struct {
	*minio.Core
	region string
}

func openBucket(a address) (*bucket, error) {
	roots, err := authorities(cmp.Or(a.ca, os.Getenv("AWS_CA_BUNDLE")))
	if err != nil {
		return nil, err
	}
	b := &bucket{address: a, stall: 2 * time.Minute, patience: 10 * time.Minute, firstPatience: 5 * time.Second}
	b.transport = &http.Transport{
		Proxy:               http.ProxyFromEnvironment,
		DialContext:         (&net.Dialer{Timeout: 30 * time.Second}).DialContext,
		TLSClientConfig:     &tls.Config{RootCAs: roots},
		TLSHandshakeTimeout: 30 * time.Second,
		MaxIdleConnsPerHost: 16,
		IdleConnTimeout:     time.Minute,
		DisableCompression:  true,
	}
	forKeys := b.transport.Clone()
	forKeys.DisableKeepAlives = true
	forKeys.Proxy = func(r *http.Request) (*url.URL, error) {
		if r.URL.Scheme == "http" { // a service of this machine, whose answers no proxy may see
			return nil, nil
		}
		return http.ProxyFromEnvironment(r)
	}
	b.keys = &accessKeys{address: a, client: &http.Client{Transport: forKeys}, turn: make(chan struct{}, 1)}
	return b, b.connect(cmp.Or(a.region, s3utils.GetRegionFromURL(*a.endpoint), os.Getenv("AWS_REGION"),
		os.Getenv("AWS_DEFAULT_REGION"), usualRegion))
}

// authorities returns the certificates in a file, or nil, which stands for the system's, if there is no file.
func authorities(path string) (*x509.CertPool, error) {
	if path == "" {
		return nil, nil
	}
	pem, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("the store's certificate authority: %w", err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(bytes.TrimPrefix(pem, []byte("\ufeff"))) { // as editors on Windows save it
		return nil, fmt.Errorf("%s holds no certificate in PEM form", path)
	}
	return pool, nil
}

var styles = map[string]minio.BucketLookupType{"path": minio.BucketLookupPath, "host": minio.BucketLookupDNS}

func (b *bucket) connect(region string) error {
	core, err := minio.NewCore(b.endpoint.Host, &minio.Options{
		Creds: credentials.New(b.keys), Secure: b.endpoint.Scheme == "https", Transport: b, Region: region,
		BucketLookup: styles[b.style], MaxRetries: 1, // one try: see retry
	})
	if err != nil {
		return err
	}
	core.SetS3EnableDualstack(strings.Contains(b.endpoint.Host, ".dualstack.")) // go to the host that was named
	b.client.Store(&client{core, region})
	return nil
}

// RoundTrip notes the progress of a request and the store's clock.
func (b *bucket) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Body != nil {
		r = r.Clone(r.Context())
		r.Body = watched{r.Context(), r.Body}
	}
	answer, err := b.transport.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	b.reached.Store(true)
	if now, err := http.ParseTime(answer.Header.Get("Date")); err == nil {
		b.ahead.Store(int64(time.Until(now)))
		b.hasClock.Store(true)
	}
	answer.Body = watched{r.Context(), answer.Body}
	return answer, nil
}

// now is the store's time, as of its last answer.
func (b *bucket) now() time.Time { return time.Now().Add(time.Duration(b.ahead.Load())) }

func (b *bucket) clocks() string {
	ahead := time.Duration(b.ahead.Load()).Round(time.Minute)
	if ahead > 0 {
		return fmt.Sprintf("this machine's clock is %v behind the store's", ahead)
	}
	return fmt.Sprintf("this machine's clock is %v ahead of the store's", -ahead)
}

func (b *bucket) Close() error {
	b.transport.CloseIdleConnections()
	return nil
}
