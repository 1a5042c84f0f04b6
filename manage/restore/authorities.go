package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
)

// checkAuthorities refuses the CAs of j.CA or of the kit if they would lock services out, or make the cluster trust a
// retired CA again. It sets j.held.
func (j *Job) checkAuthorities(ctx context.Context, b *backup.Opened) (err error) {
	var files ca.Files
	if j.Kit != nil {
		j.held.webKey = j.Kit.WebKey // It does not depend on the CAs.
	}
	switch {
	case j.CA != "":
		if files, err = ca.ReadFiles(j.CA); err != nil {
			return fail.Usage("--ca %s: %v", j.CA, err)
		}
		j.held = heldKeys{j.CA, files, cmp.Or(j.readWebKey(j.CA), j.held.webKey)}
	case j.Kit != nil && !j.NewCA:
		files = j.Kit.CA
		j.held = heldKeys{"the kit", files, j.Kit.WebKey}
	default:
		return nil
	}
	held, err := files.Authorities(b.Series.Cluster)
	if err != nil && j.CA == "" {
		return j.newUnusableKitError(err)
	} else if err != nil {
		return fail.Usage("--ca %s: %v", j.CA, err)
	}
	outdated := func(because string) error {
		hint := authoritiesHint
		if slices.ContainsFunc(held, func(a pki.Held) bool { return a.State != pki.Signs }) {
			hint += midwayHint
		}
		if j.CA == "" {
			return j.newOutdatedKitError(because, hint)
		}
		return &fail.Error{Exit: fail.ExitIntegrity, Code: "authorities", Hint: hint,
			Message: fmt.Sprintf("the CAs in %s are outdated because %s", j.CA, because)}
	}
	if j.Asked { // The running cluster is more current than any backup.
		if now, err := j.askStatus(ctx); err != nil {
			j.Warn(fmt.Sprintf("warning: could not compare the CAs with the running cluster: %v", err))
		} else if because := explainTrustMismatch(now, held); because != "" {
			return outdated(because)
		} else {
			return nil
		}
	}
	newest, err := j.openNewestBackup(ctx, b)
	if err != nil {
		return err
	}
	if newest.Summary.Setup == nil {
		j.Warn(fmt.Sprintf("warning: cannot check that the nodes trusted these CAs, because backup %d does not "+
			"record them", newest.List.Number))
	}
	switch match := CompareAuthorities(newest.Summary.Setup, listLives(held)); {
	case match.Outdated != "":
		return outdated(match.Outdated)
	case match.Newer:
		j.Say("these CAs were created after backup %d: services need certificates from these CAs",
			newest.List.Number)
	}
	return nil
}

const authoritiesHint = "if the cluster is running, create a new kit. Otherwise, use a kit or a copy of ca/ " +
	"(--ca DIR) from after the CA rotation\n" +
	"if you have neither, restore with --new-ca: every service then needs a new certificate. To keep the " +
	"organisation, first read docs/operating/organisation.md"

const midwayHint = "\nthese CAs were saved during a rotation and may include the new keys. To update them, see " +
	"\"The recovery kit\" in docs/operating/backups.md"

// listLives returns the kind, the key and the validity period of each CA.
func listLives(held []pki.Held) (lives []pki.Life) {
	for _, a := range held {
		lives = append(lives, a.Life)
	}
	return lives
}

// openNewestBackup returns the newest backup, or b if that cannot be opened. The CAs are compared with the newest one,
// because services have the certificates of the cluster's last day, whichever backup is restored.
func (j *Job) openNewestBackup(ctx context.Context, b *backup.Opened) (*backup.Opened, error) {
	l, err := j.Series.Backup(ctx, 0, backup.Head{})
	if err == nil && l.Number == b.List.Number {
		return b, nil
	}
	var newest *backup.Opened
	if err == nil {
		newest, err = j.Series.Open(ctx, l, j.Keys)
	}
	if err == nil || errors.Is(err, backup.ErrUnread) || ctx.Err() != nil {
		return newest, err
	}
	j.Warn(fmt.Sprintf("warning: cannot check that the CAs are unchanged since backup %d, because the newest "+
		"backup cannot be read: %v", b.List.Number, err))
	return b, nil
}
