package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/internal/backup"
)

func newBackupList(a *app) *cobra.Command {
	c := &cobra.Command{Use: "ls", Short: "List the backups at the destination", Args: cobra.NoArgs}
	return a.readsBackups(c, false, func(ctx context.Context, o *offsite) error {
		d := backupListDoc{Kind: "BackupList", Items: []backupDoc{}}
		var damaged []error
		err := o.series.Each(ctx, func(l *backup.List, err error) error {
			if err == nil {
				d.Items = append(d.Items, o.describe("", l))
			} else if errors.Is(err, backup.ErrDamaged) {
				damaged, err = append(damaged, err), nil
			}
			return err
		})
		if err != nil {
			return err
		}
		return cmp.Or(a.out.document(d), errors.Join(damaged...))
	})
}

func (o *offsite) describe(kind string, l *backup.List) backupDoc {
	d := backupDoc{
		Kind: kind, Number: l.Number, Time: stamp(l.Time()), Cluster: fmt.Sprintf("%x", o.series.Cluster),
		Objects: len(l.Objects), Ledger: l.Ledger, Lost: l.Lost(), Secrets: o.series.HasSecrets(l),
	}
	d.Bytes, d.Shipped = l.Bytes()
	for _, r := range l.Recipients {
		d.Recipients = append(d.Recipients, r.String())
	}
	return d
}

func newBackupShow(a *app) *cobra.Command {
	c := &cobra.Command{
		Use: "show [NUMBER]", Short: "Show a backup, else the newest", Args: cobra.MaximumNArgs(1),
		Long: `Shows what can be known of a backup without a key. "sealmq backup restore --dry-run"
shows what is in it.`,
	}
	return a.readsBackups(c, false, func(ctx context.Context, o *offsite) error {
		l, err := o.series.Backup(ctx, o.number, backup.Head{})
		if err != nil {
			return err
		}
		return a.out.document(o.describe("Backup", l))
	})
}

type backupDoc struct {
	Kind       string   `json:"kind,omitempty"` // absent inside a list
	Number     uint64   `json:"number,string"`
	Time       stamp    `json:"time"`
	Cluster    string   `json:"cluster"`
	Objects    int      `json:"objects"`
	Bytes      int64    `json:"bytes"`
	Shipped    int64    `json:"shipped_bytes"`
	Lost       int64    `json:"lost"`
	Ledger     uint64   `json:"ledger_entries"`
	Secrets    bool     `json:"secrets"` // it still has its own
	Recipients []string `json:"recipients"`
}

func (d backupDoc) secretsText() string {
	if d.Secrets {
		return "own"
	}
	return "gone"
}

func (d backupDoc) render(p *page) {
	p.table(nil, [][]string{
		{"backup", fmt.Sprint(d.Number)}, {"time", d.Time.String()}, {"cluster", d.Cluster},
		{"size", fmt.Sprintf("%s in %d objects", humanBytes(d.Bytes), d.Objects)}, {"shipped", humanBytes(d.Shipped)},
		{"lost messages", humanCount(d.Lost)}, {"ledger entries", fmt.Sprint(d.Ledger)}, {"secrets", d.secretsText()},
		{"recipients", strings.Join(d.Recipients, " ")},
	})
}

type backupListDoc struct {
	Kind  string      `json:"kind"`
	Items []backupDoc `json:"items"`
}

func (d backupListDoc) render(p *page) {
	var rows [][]string
	for _, b := range d.Items {
		rows = append(rows, []string{
			fmt.Sprint(b.Number), b.Time.String(), humanBytes(b.Bytes), humanBytes(b.Shipped), b.secretsText(),
		})
	}
	p.table([]string{"BACKUP", "TIME", "SIZE", "SHIPPED", "SECRETS"}, rows)
}
