package destination

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/sealmq/sealmq/internal/sys/network"
)

// usualRegion is what stores without regions expect.
const usualRegion = "us-east-1"

// answering holds the endpoints that have answered this process and have not been given up since. It outlives a bucket,
// because a node opens the destination anew after a failed backup.
var answering sync.Map

// A client signs for one region.
type client struct {
	*minio.Core
	region string
}

// dialTimeout limits how long connecting to a service takes.
const dialTimeout = 30 * time.Second

func dial(ctx context.Context, _, address string) (net.Conn, error) {
	return network.DialWithin(ctx, address, dialTimeout)
}

func openBucket(a address, ca []byte) (*bucket, error) {
	roots, err := authorities(a, ca)
	if err != nil {
		return nil, err
	}
	b := &bucket{address: a, stall: 2 * time.Minute, patience: 10 * time.Minute, firstPatience: 5 * time.Second}
	b.transport = &http.Transport{
		Proxy:               http.ProxyFromEnvironment,
		DialContext:         dial,
		TLSClientConfig:     &tls.Config{RootCAs: roots},
		TLSHandshakeTimeout: 30 * time.Second,
		MaxIdleConnsPerHost: 32,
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

// authorities returns the certificates in pem, or else in the file that is named for the store. Without either it
// returns nil, which stands for the system's.
func authorities(a address, pem []byte) (_ *x509.CertPool, err error) {
	path, cure := a.ca, "ca= in the address refers to this file; copy the file to that path on this machine, or use "+
		"an address with a different path"
	switch {
	case pem != nil:
		path, cure = "the supplied copy", "specify a file with ca= in the address"
	case path == "":
		if path, cure = os.Getenv("AWS_CA_BUNDLE"), "the path comes from AWS_CA_BUNDLE"; path == "" {
			return nil, nil
		}
		fallthrough
	default:
		pem, err = readSettings(path)
	}
	pool := x509.NewCertPool()
	if err == nil && !pool.AppendCertsFromPEM(pem) {
		err = fmt.Errorf("%s contains no PEM certificate", path)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %v; %s", ErrAuthority, err, cure)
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

// RoundTrip implements [http.RoundTripper]. It records the request's progress and the store's time.
func (b *bucket) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Body != nil {
		r = r.Clone(r.Context())
		r.Body = watched{r.Context(), r.Body}
	}
	answer, err := b.transport.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	answering.Store(b.endpoint.String(), true)
	b.google.Store(answer.Header.Get("X-Guploader-Uploadid") != "")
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
