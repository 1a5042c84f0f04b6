package push

import (
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/sealmq/sealmq/client"
)

const (
	// Without Retry-After, the delay of a postponed message doubles with each delivery, from the first to the last.
	firstPostponement = time.Second
	lastPostponement  = time.Minute
	// excerptBytes is how much of an answer's body fits into a last error, beside the status.
	excerptBytes = 400
)

// An answer is what a webhook has responded.
type answer struct {
	status     int
	retryAfter string // the header
	body       []byte // its beginning
}

func (a *answer) succeeded() bool { return a.status/100 == 2 }

// postpones reports whether the webhook wants the message later.
func (a *answer) postpones() bool {
	return a.status == http.StatusTooManyRequests || a.status == http.StatusServiceUnavailable
}

// isFromProxy reports whether a reverse proxy has answered, because the webhook has not.
func (a *answer) isFromProxy() bool {
	return a.status == http.StatusBadGateway || a.status == http.StatusGatewayTimeout
}

// overloaded reports whether other messages are likely to get the same answer.
func (a *answer) overloaded() bool { return a.postpones() || a.isFromProxy() }

// delay returns how long to postpone a message that was delivered attempts times.
func (a *answer) delay(attempts int, now time.Time) time.Duration {
	d := doubled(firstPostponement, lastPostponement, attempts)
	if seconds, err := strconv.ParseUint(a.retryAfter, 10, 32); err == nil || errors.Is(err, strconv.ErrRange) {
		d = time.Duration(seconds) * time.Second
	} else if at, err := http.ParseTime(a.retryAfter); err == nil {
		d = at.Sub(now)
	}
	return min(max(d, firstPostponement), client.MaxDelay)
}

// summary describes the answer without any text that the webhook has chosen.
func (a *answer) summary() string {
	text := strings.TrimSpace(fmt.Sprintf("answered %d %s", a.status, http.StatusText(a.status)))
	if a.status/100 == 3 {
		text += " (redirects are not followed: give --push the final URL)"
	}
	return text
}

// excerpt returns the beginning of the body as one line of printable text.
func (a *answer) excerpt() string {
	words := strings.FieldsFunc(string(a.body), func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) })
	text := strings.ToValidUTF8(strings.Join(words, " "), "\uFFFD")
	return strings.ToValidUTF8(text[:min(len(text), excerptBytes)], "")
}
