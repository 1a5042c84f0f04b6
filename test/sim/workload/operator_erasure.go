package workload

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/tree"
	"github.com/sealmq/sealmq/manage/undo"
	"github.com/sealmq/sealmq/test/sim/model"
	"github.com/sealmq/sealmq/test/sim/world"
)

var (
	erasedOnNodes   = world.Declare("erasure certified by all nodes")
	erasedInBackups = world.DeclareRare("erasure certified for the backups")
	erasureKept     = world.DeclareRare("erasure kept by a restore")
	erasedNoImport  = world.DeclareRare("import of an erased mailbox refused")
	erasedNoExport  = world.DeclareRare("export of an erased mailbox from a backup refused")
)

// erasure is a mailbox whose erasure the cluster has confirmed.
type erasure struct {
	name    string
	id      [16]byte
	removal *model.Removal
	shipped bool // the ledger at the destination has it
}

// erase erases a private mailbox, and then tries the documented ways to get a deleted mailbox back.
func (t *turn) erase() {
	b, ok := t.takePrivate()
	if !ok {
		return
	}
	shown, exists := t.show(b.name)
	if !exists {
		t.must("erasing", fmt.Errorf("the mailbox %s has disappeared", b.name))
		return
	}
	var earlier *export
	if t.chance(50) {
		earlier = t.export(b)
	}
	e := &erasure{name: b.name, id: shown.ID, removal: t.model.Erase(b.name)}
	if !t.repeat("mailbox erase", func(ctx context.Context) error {
		_, err := t.admin().EraseMailbox(ctx, b.name)
		if errors.Is(err, client.CodeNotFound) { // An earlier attempt has succeeded, which the certificate confirms.
			_, err = t.admin().Erasure(ctx, e.name, e.id)
		}
		return err
	}) {
		return
	}
	e.removal.End(model.Succeeded)
	t.audited("mailbox_erase")
	t.operator.erasures = append(t.operator.erasures, e)
	t.expectErased(e)
	if _, exists := t.show(b.name); exists {
		t.world.Failf("the mailbox %s exists after its erasure", b.name)
	}
	t.checkNotRecovered(e)
	if earlier != nil {
		t.checkNotImported(b, earlier)
	} else if t.ensure(b) { // The name can be reused.
		t.send(t.anySender(), b)
	}
}

// checkNotRecovered requires that "sealmq backup export" does not find an erased mailbox in any backup.
func (t *turn) checkNotRecovered(e *erasure) {
	if t.operator.backups.latest == nil {
		return
	}
	status, head, ok := t.backupStatus()
	if !ok {
		return
	}
	head.Ledger = status.LedgerEntries
	if _, err := t.exportFromBackup(io.Discard, e.name, 0, head); err == nil {
		t.world.Failf("the erased mailbox %s can be exported from a backup", e.name)
	} else if errors.Is(err, undo.ErrErased) {
		t.world.Count(erasedNoExport)
	}
}

// checkNotImported requires that the cluster refuses an export from before the erasure.
func (t *turn) checkNotImported(b *mailbox, x *export) {
	err := t.once(func(ctx context.Context) error {
		_, err := x.importInto(ctx, b)
		return err
	})
	t.world.Logf("operator: importing the erased mailbox %s: %v", b.name, err)
	if _, exists := t.show(b.name); exists || err == nil {
		t.world.Failf("the erased mailbox %s was imported again: %v", b.name, err)
	} else if errors.Is(err, client.CodeMailboxGone) {
		t.world.Count(erasedNoImport)
	}
}

// expectErased requires that all nodes certify the erasure.
func (t *turn) expectErased(e *erasure) {
	t.expect("erasing "+e.name, func(ctx context.Context) error {
		status, err := t.certificate(ctx, e)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(status.Nodes, func(n admin.NodeErasure) bool { return !n.Erased }) ||
			status.Backups && !status.Shipped {
			return fmt.Errorf("outstanding: %q", status.Outstanding())
		}
		t.world.Count(erasedOnNodes)
		return nil
	})
}

// certificate is "sealmq erasure show" followed by "sealmq erasure verify".
func (t *turn) certificate(ctx context.Context, e *erasure) (*admin.Erasure, error) {
	shown, err := t.admin().Erasure(ctx, e.name, e.id)
	if err != nil {
		return nil, err
	}
	trusted, err := files.ReadFile(tree.TrustFile(t.world.Dir, pki.Client))
	if err != nil {
		return nil, err
	}
	cas := x509.NewCertPool()
	cas.AppendCertsFromPEM(trusted)
	status, err := admin.VerifyErasure(shown.Certificate, cas)
	if !t.must("erasure verify", err) {
		return nil, t.ctx.Err()
	}
	if status.Backups && status.Shipped {
		e.shipped = true
		e.removal.Recorded()
	}
	return status, nil
}

// checkErasuresRestored requires that the erasures in the ledger are still in force after a restore, and that the new
// nodes certify them. It forgets the others.
func (t *turn) checkErasuresRestored(ledgerComplete bool) {
	t.operator.erasures = slices.DeleteFunc(t.operator.erasures, func(e *erasure) bool {
		return !e.shipped && !ledgerComplete
	})
	for _, e := range t.operator.erasures {
		if m, exists := t.show(e.name); exists && m.ID == e.id {
			t.world.Failf("a restore has brought back the erased mailbox %s", e.name)
		}
		t.world.Count(erasureKept)
		t.expectErased(e)
	}
}

// closeErasures forgets the erasures of which nothing is outstanding, not even in the backups.
func (t *turn) closeErasures() {
	t.operator.erasures = slices.DeleteFunc(t.operator.erasures, func(e *erasure) bool {
		var status *admin.Erasure
		complete := t.repeat("erasure show", func(ctx context.Context) (err error) {
			status, err = t.certificate(ctx, e)
			return err
		}) && status.Backups && len(status.Outstanding()) == 0
		if complete {
			t.world.Count(erasedInBackups)
		}
		return complete
	})
}
