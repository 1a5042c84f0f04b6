package restore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	noderestore "github.com/sealmq/sealmq/broker/restore"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/textfile"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/doctor"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/parse"
	"github.com/sealmq/sealmq/manage/provision"
	"github.com/sealmq/sealmq/storage"
)

// NeverInKit tells the operator which keys no kit has.
const NeverInKit = "Besides the kit, a restore needs an operator's backup key and the storage credentials.\n" +
	"Each service needs its identity, and its keyrings for mailboxes with keys=local."

// heldKeys are the keys of a kit, or of a directory that stands in for one.
type heldKeys struct {
	source string // in words
	files  ca.Files
	webKey string
}

// neededKeys says which keys a cluster uses besides those of its CAs.
type neededKeys struct {
	rules    *org.Membership // in the newest certificate of a service
	accounts bool
	enrolled []storage.Person // known only from a backup
}

// readWebKey returns the copy of web.key in a CA directory, or "" if there is no usable one.
func (e Env) readWebKey(ca string) string {
	path := filepath.Join(ca, provision.WebKeyFile)
	f, _, err := parse.OpenRegular(path)
	if errors.Is(err, fs.ErrNotExist) {
		return ""
	}
	var raw []byte
	if err == nil {
		defer f.Close()
		raw, err = textfile.Read(path, f, textfile.MaxBytes)
	}
	text := strings.TrimSpace(string(raw))
	if err == nil {
		err = e.WebKeys.Check(text)
	}
	if err != nil {
		e.Warn(fmt.Sprintf("warning: skipped %s: %s", path, fail.FileReason(err)))
		return ""
	}
	return text
}

// writeWebKey puts a copy of web.key into a CA directory, unless the text is empty.
func writeWebKey(ca, text string) error {
	if text == "" {
		return nil
	}
	return durable.Replace(filepath.Join(ca, provision.WebKeyFile), []byte(text+"\n"))
}

// askNeededKeys asks the running cluster whether it has an organisation and accounts, whose keys belong in a kit.
func (e Env) askNeededKeys(ctx context.Context) (needed neededKeys, err error) {
	if needed.rules, err = e.askMembership(ctx); err != nil {
		return needed, err
	}
	err = e.Ask(ctx, func(ctx context.Context, c *client.Client) error {
		accounts, err := client.Collect(admin.New(c).Accounts(ctx, admin.AccountFilter{}))
		needed.accounts = len(accounts) > 0
		return err
	})
	return needed, err
}

// neededKeysOf returns which keys a restored cluster needs for its organisation and its accounts.
func neededKeysOf(got *noderestore.Restored, setup *backup.Setup) neededKeys {
	certificates := slices.DeleteFunc(slices.Clone(got.Certificates), func(der []byte) bool {
		return isFromFormerCA(der, setup)
	})
	return neededKeys{doctor.NewestRules(certificates), len(got.People) > 0, got.Enrolled}
}

// isFromFormerCA reports whether a backup records the CAs that its nodes trusted, and none has issued a certificate.
// After a restore with new CAs, backups still have the certificates of the former organisation. setup may be nil.
func isFromFormerCA(der []byte, setup *backup.Setup) bool {
	c, err := pki.ParseCertificateDER(der)
	if err != nil || setup == nil {
		return false
	}
	var trusted [][8]byte
	for _, n := range setup.Nodes {
		for _, a := range n.Authorities {
			trusted = append(trusted, a.Key)
		}
	}
	return trusted != nil && !slices.Contains(trusted, c.Life().Signer)
}

// reportMissing warns about each key that is needed and not held, and returns them. Their absence is no error, because
// they may be kept elsewhere on purpose.
func (h heldKeys) reportMissing(e Env, needed neededKeys) []api.MissingKey {
	missing := h.findMissing(needed, e.WebKeys)
	for _, k := range missing {
		e.Warn(fmt.Sprintf("warning: %s lacks the cluster's %s. %s.\n  %s", h.source, k.Name, k.Why, k.Next))
	}
	return missing
}

// findMissing returns org.key and web.key, as far as the cluster needs them and h lacks them.
func (h heldKeys) findMissing(needed neededKeys, webKeys WebKeys) (missing []api.MissingKey) {
	own := h.files.Organisation()
	if own != nil && !h.files.CanSign() ||
		needed.rules != nil && (own == nil || !own.Signer.SpeaksFor(needed.rules.Signer.Key)) {
		missing = append(missing, api.MissingKey{
			Name: "org.key", Why: "If that is lost, every service needs a new certificate, copied by hand",
			Next: "keep the organisation's directory off-site, or create a kit while its key is beside the CAs",
		})
	}
	if needed.accounts && !webKeys.OpensAll(h.webKey, needed.enrolled) {
		missing = append(missing, api.MissingKey{
			Name: provision.WebKeyFile, Why: "If that is lost, every person needs a new invitation",
			Next: "copy the web.key of sealmq-web beside the CAs, and create a new kit",
		})
	}
	return missing
}
