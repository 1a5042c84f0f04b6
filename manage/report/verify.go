package report

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/ops"
)

// recordWithin is how soon after its start a report must be recorded. Whoever records a changed copy later, or under
// another name, does not make it an original.
const recordWithin = 24 * time.Hour

// isRecordedBy reports whether an audit event has recorded this report's hash, in time and by its author.
func (s *Saved) isRecordedBy(e *admin.AuditEvent) bool {
	return e.Act == audit.Report && e.Detail == fmt.Sprintf("sha256=%x", s.Hash) && e.By == s.By &&
		e.Time.Sub(time.Time(s.At)) <= recordWithin
}

// pageDigest returns the hash that the JSON form has of a page. The page in turn shows the hash of the JSON form, so
// that is left out. The result is empty if the page does not show it.
func (s *Saved) pageDigest(page []byte) string {
	before, after, found := bytes.Cut(page, hex.AppendEncode(nil, s.Hash[:]))
	if !found {
		return ""
	}
	return fmt.Sprintf("%x", sha256.Sum256(bytes.Join([][]byte{before, after}, []byte{0})))
}

// hasChangedPage reports whether the page beside the JSON file differs from the one that was saved with it.
func (s *Saved) hasChangedPage() (bool, error) {
	if s.PageHash == "" {
		return false, nil
	}
	page, err := readFile(s.HTMLPath())
	return err == nil && s.pageDigest(page) != s.PageHash, err
}

// Verify checks that the audit log has the hash of the JSON file, and that this file has the hash of the page.
func (s *Saved) Verify(ctx context.Context, e ops.Env, c *client.Client) (api.ReportVerified, error) {
	d := api.ReportVerified{Kind: "ReportVerified", JSON: s.Path}
	if s.Cluster != c.Cluster() {
		return d, newDamagedError("use a context for that cluster", "%s is a report of the cluster %q", s.Path,
			s.Cluster)
	}
	log, err := ops.OpenAudit(ctx, e, c)
	if err != nil {
		return d, err
	}
	err = log.Walk(ctx, new(ops.AuditChain), func(e *admin.AuditEvent) error {
		if d.Event == 0 && s.isRecordedBy(e) {
			d.Event, d.By, d.At = e.Number, e.By, api.Time(e.Time)
		}
		return nil
	})
	if err != nil {
		return d, err
	}
	const original = "get both original files, and keep them in one directory"
	switch changed, err := s.hasChangedPage(); {
	case d.Event == 0:
		return d, newDamagedError(
			"the file was changed or never recorded. After a restore, or after 400 days, look for "+
				"the hash in your exports of the log",
			"the audit log lacks the hash of %s, which is %x", s.Path, s.Hash)
	case err != nil:
		return d, newDamagedError(original, "cannot read %s: %s", s.HTMLPath(), fail.FileReason(err))
	case changed:
		return d, newDamagedError(original, "%s was changed", s.HTMLPath())
	case s.PageHash != "":
		d.HTML = s.HTMLPath()
	}
	return d, nil
}

// newDamagedError returns the integrity error "damaged" with a hint and a formatted message.
func newDamagedError(hint, format string, args ...any) error {
	return &fail.Error{Exit: fail.ExitIntegrity, Code: "damaged", Message: fmt.Sprintf(format, args...), Hint: hint}
}
