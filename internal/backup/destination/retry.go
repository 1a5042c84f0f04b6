package destination

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"time"
)

const firstPause, longestPause = 100 * time.Millisecond, 15 * time.Second

// retry calls try until it succeeds, fails for good, or has been failing for too long.
func (b *bucket) retry(ctx context.Context, doing, name string, try func(context.Context) error) error {
	fail := func(err error) error { return fmt.Errorf("%s s3://%s/%s%s: %w", doing, b.name, b.prefix, name, err) }
	var since time.Time
	var reported error
	defer reportRetry(ctx, &reported, nil)
	patience := min(b.firstPatience, b.patience)
	for pause := firstPause; ; pause = min(2*pause, longestPause) {
		region := b.client.Load().region
		err := b.once(ctx, try)
		if err == nil {
			b.worked.Store(true)
			return nil
		}
		if ctx.Err() != nil {
			return fail(context.Cause(ctx))
		}
		if since.IsZero() {
			since = time.Now()
		}
		passing, err := b.judge(err, region)
		if !passing {
			return fail(err)
		}
		if _, known := answering.Load(b.endpoint.String()); known {
			patience = b.patience
		}
		if failing := time.Since(since); failing >= patience {
			answering.Delete(b.endpoint.String())
			return fail(fmt.Errorf("gave up after %v: %w", failing.Round(time.Second), err))
		}
		reportRetry(ctx, &reported, fail(err))
		select {
		case <-time.After(pause/2 + rand.N(pause/2)):
		case <-ctx.Done():
			return fail(fmt.Errorf("%w; last error: %v", context.Cause(ctx), err))
		}
	}
}

func (b *bucket) once(ctx context.Context, try func(context.Context) error) error {
	ctx, stop := untilStalled(ctx, b.stall)
	defer stop()
	err := b.keys.refresh(ctx)
	if err == nil {
		err = try(ctx)
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// judge says whether an error of a request that was signed for region may pass, and what it means.
func (b *bucket) judge(err error, region string) (passing bool, meaning error) {
	a := answerOf(err)
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	switch {
	case errors.Is(err, ErrTooLarge), errors.Is(err, ErrRefused), errors.Is(err, ErrNoVersions),
		errors.Is(err, errNotS3):
		return false, err
	case errors.Is(err, errCredentials):
		return b.worked.Load(), err
	case untrusted:
		return false, fmt.Errorf("%w; if the store uses a private CA, add ca=FILE to the address", err)
	case errors.Is(err, http.ErrSchemeMismatch):
		return false, errors.New("the endpoint does not use TLS; if that is intended, write it with http://")
	case a.StatusCode == 0:
		return true, err
	case a.Region != "" && a.Region != region && a.StatusCode < 500:
		return b.region == "" && b.connect(a.Region) == nil,
			fmt.Errorf("the bucket is in the region %.40q, not %q; set that region in the address", a.Region, region)
	}
	code := a.Code
	if a.StatusCode == http.StatusUnauthorized {
		code = "Unauthorized"
	}
	switch code {
	case "ExpiredToken", "TokenRefreshRequired", "InvalidToken", "InvalidAccessKeyId", "SignatureDoesNotMatch",
		"InvalidSecurity", "Unauthorized":
		// Those that have worked are being replaced, perhaps. The store's words are left out: they may quote a token.
		b.keys.doubted.Store(true)
		return b.worked.Load(), fmt.Errorf("the credentials from %s are wrong or have expired (%s)",
			b.keys.current.Load().source, code)
	case "RequestTimeTooSkewed":
		return false, fmt.Errorf("%s, so the store refuses all requests; correct the clock", b.clocks())
	case "RequestTimeout", "SlowDown", "OperationAborted", "BadDigest", "IncompleteBody", "XAmzContentSHA256Mismatch",
		"ClientDisconnect":
		return true, fmt.Errorf("the store is busy or the connection is unreliable: %w", a)
	case "InvalidObjectState":
		return false, fmt.Errorf("the object is archived and must be restored with the store's tools: %w", a)
	case "NoSuchKey", "NoSuchBucket":
		if !a.fromS3() {
			return b.worked.Load(), fmt.Errorf("%s %w: %w", b.endpoint, errNotS3, a)
		} else if a.Code == "NoSuchKey" {
			return false, ErrNotFound
		}
		return false, fmt.Errorf("%s has no such bucket; create it with the store's tools: %w", b.endpoint, a)
	}
	switch status := a.StatusCode; {
	case a.full():
		return false, fmt.Errorf("%w: %w", ErrFull, a)
	case a.locked():
		return false, fmt.Errorf("%w: %w: %w", ErrRefused, ErrLocked, a)
	case status == http.StatusForbidden:
		return false, fmt.Errorf("%w: %w", ErrRefused, a)
	case status >= 500 && !a.unsupported(), status == http.StatusTooManyRequests, status == http.StatusRequestTimeout:
		return true, fmt.Errorf("the store is busy or down: %w", a)
	}
	return false, a
}
