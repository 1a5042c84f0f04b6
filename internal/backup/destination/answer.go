package destination

import (
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/minio/minio-go/v7"
)

// An answer is a store's error, fit for a terminal and a log.
type answer struct{ minio.ErrorResponse }

func answerOf(err error) answer {
	e, _ := errors.AsType[minio.ErrorResponse](err)
	return answer{e}
}

// fromS3 reports whether the code is the store's own. The library makes one up for any web server's 404.
func (a answer) fromS3() bool  { return a.XMLName.Local != "" }
func (a answer) Unwrap() error { return a.ErrorResponse }

func (a answer) Error() string {
	if !a.fromS3() {
		return fmt.Sprintf("HTTP %d %s", a.StatusCode, http.StatusText(a.StatusCode))
	}
	return fmt.Sprintf("HTTP %d %.200q", a.StatusCode, a.Code+": "+a.Message)
}

// unsupported reports whether the store lacks the call.
func (a answer) unsupported() bool {
	return a.StatusCode == http.StatusNotImplemented || a.StatusCode == http.StatusMethodNotAllowed ||
		a.Code == "NotImplemented"
}

// noLock reports whether the bucket or the object has no object lock.
func (a answer) noLock() bool {
	return strings.HasPrefix(a.Code, "ObjectLockConfigurationNotFound") || a.Code == "NoSuchObjectLockConfiguration"
}

// bucketRule reports whether a retention rule or a hold refuses a delete: at R2, Google and Alibaba, which keep these
// outside of S3's object lock.
func (a answer) bucketRule() bool {
	switch strings.ToLower(a.Code) {
	case "objectlockedbybucketpolicy", "retentionpolicynotmet", "objectunderactivehold", "fileimmutable":
		return true
	}
	return false
}

// locked reports whether the store gives a lock as its reason.
func (a answer) locked() bool {
	return a.bucketRule() || a.Code == "ObjectLocked" || strings.Contains(a.Message, "WORM protected") ||
		strings.Contains(a.Message, "protected by object lock")
}

// full reports whether the store's disk or the bucket's quota is used up. Backblaze says so only in its message.
func (a answer) full() bool {
	return a.StatusCode == http.StatusInsufficientStorage || strings.HasSuffix(a.Code, "QuotaExceeded") ||
		strings.Contains(a.Message, "storage cap exceeded")
}
