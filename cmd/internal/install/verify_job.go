package install

import (
	"path/filepath"
	"regexp"

	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/textfile"
	"github.com/sealmq/sealmq/manage/doctor"
)

// CheckVerifyJob returns a warning for each way in which the verify job could destroy backups. identity is the
// directory of its certificate, and environment is the file with its variables. writers are the files of variables with
// which others write to the destination. Files that do not exist are skipped.
func CheckVerifyJob(identity, environment string, writers ...string) (warnings []string) {
	if c, err := pki.ReadCertificate(filepath.Join(identity, "client.crt")); err == nil && c.Role() == pki.Human {
		warnings = append(warnings, "the verify job keeps an operator's identity, which can erase every mailbox. To "+
			"replace it, "+doctor.ReplaceVerifyJob(c.Name.Principal()))
	}
	own := readAccessKey(environment)
	for _, writer := range writers {
		if own != "" && own == readAccessKey(writer) {
			warnings = append(warnings, environment+" has the same access key as "+writer+", so the verify job can "+
				"destroy backups. Give it credentials that can only read")
		}
	}
	return warnings
}

var accessKeyLine = regexp.MustCompile(`(?m)^\s*AWS_ACCESS_KEY_ID=["']?([^"'\s]+)`)

// readAccessKey returns the ID of the access key in a file of variables, or "".
func readAccessKey(path string) (id string) {
	lines, _ := textfile.ReadFile(path, textfile.MaxBytes)
	for _, match := range accessKeyLine.FindAllSubmatch(lines, -1) {
		id = string(match[1]) // The last assignment counts.
	}
	return id
}
