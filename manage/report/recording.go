package report

import (
	"context"
	"encoding/hex"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/ops"
)

// recordsKept is how long a cluster keeps access records.
const recordsKept = 90 * 24 * time.Hour

// mailboxCode returns the text that stands for a mailbox in a report: the beginning of the hash that the audit log has
// of its name.
func mailboxCode(hash [16]byte) string { return "#" + hex.EncodeToString(hash[:8]) }

// recording finds the mailboxes whose access records were turned off since the previous report, even if only for a
// while. Both maps are keyed by [mailboxCode].
type recording struct {
	began, stopped map[string]bool
	unlisted       bool // The previous report does not say which mailboxes were recorded.
}

func newRecording(previous *Saved) *recording {
	r := &recording{began: map[string]bool{}, stopped: map[string]bool{}}
	if previous != nil {
		r.unlisted = previous.Access.Recorded == nil
		for _, code := range previous.Access.Recorded {
			r.began[code] = true
		}
	}
	return r
}

// noteUnrecorded notes a mailbox that exists without the setting. A restore, or creating the mailbox again, ends its
// records without an event.
func (r *recording) noteUnrecorded(code string) {
	if r.began[code] {
		r.stopped[code] = true
	}
}

// noteEvent notes if an event from after the previous report turns the access records of a mailbox on or off.
func (r *recording) noteEvent(e *admin.AuditEvent) {
	if e.Act != audit.MailboxSet {
		return
	}
	switch code, settings := mailboxCode(e.Mailbox), strings.Fields(e.Detail); {
	case slices.Contains(settings, "audit=access"):
		r.began[code] = true
	case slices.Contains(settings, "audit=none") && (r.began[code] || r.unlisted):
		r.stopped[code] = true
	}
}

// compareRecords checks that the access records continue from the heads of the previous report.
func (r *Report) compareRecords(ctx context.Context, groups []*ops.AuditReader, previous *Saved) error {
	var heads ops.AuditHeads
	if previous == nil || heads.Set(previous.Access.Head) != nil {
		return nil
	}
	mayBeGone := time.Time(r.At).Sub(time.Time(previous.At)) >= recordsKept
	for _, group := range groups {
		if err := group.CheckContinues(ctx, heads, mayBeGone); err != nil {
			if fail.Explain(err).Exit != fail.ExitIntegrity {
				return err
			}
			r.Previous.RecordsLost = err.Error()
		}
	}
	return nil
}
