package clidoc

import (
	"encoding/hex"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/broker/restore"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/wire"
)

// BackupPrunedOf describes what a prune deleted, or would delete if dry is set.
func BackupPrunedOf(p backup.Pruned, dry bool) api.BackupPruned {
	d := api.BackupPruned{
		Kind: "BackupPruned", DryRun: dry, Kept: len(p.Kept), Backups: p.Backups, Files: p.Files, Bytes: p.Bytes,
		Refused: p.Refused, Locked: p.Locked, Secrets: p.Secrets, Restorable: []api.Restorable{},
		FormerSigners: []string{},
	}
	for _, r := range p.Kept {
		next := api.Restorable{First: r.Number, Last: r.Number, Since: api.Time(r.Time), State: RestorableState(r)}
		if next.State == api.RestoresLater {
			next.DeletedBefore = api.Time(r.SecretsTime)
		}
		if last := len(d.Restorable) - 1; last >= 0 && d.Restorable[last].State == next.State &&
			d.Restorable[last].DeletedBefore == next.DeletedBefore {
			d.Restorable[last].Last = r.Number
		} else {
			d.Restorable = append(d.Restorable, next)
		}
	}
	return d
}

// RestorableState returns "all", "later_secrets" or "broken", depending on what a backup can restore.
func RestorableState(r backup.Restorable) string {
	switch {
	case r.Broken():
		return api.RestoresNothing
	case r.SecretsOf != r.Number:
		return api.RestoresLater
	}
	return api.RestoresAll
}

// StoredGrantsOf describes grants as a backup stores them.
func StoredGrantsOf(grants []storage.Grant) []api.Grant {
	docs := []api.Grant{}
	for _, g := range grants {
		docs = append(docs, api.GrantOf("", admin.Grant{
			ID: g.ID, Subject: g.Subject, Actions: wire.Actions(g.Actions).Names(), Resource: g.Resource,
			Limits: admin.GrantLimits{Messages: admin.Rate(g.Limits.Messages), Bytes: admin.Rate(g.Limits.Bytes)},
		}))
	}
	return docs
}

// StoredAccountsOf describes the accounts in a backup.
func StoredAccountsOf(people []storage.Person, blocks []storage.Block, now time.Time) (all []api.Account) {
	orZero := func(millis int64) (t time.Time) {
		if millis != 0 {
			t = time.UnixMilli(millis)
		}
		return t
	}
	for _, p := range people {
		all = append(all, api.AccountOf("", admin.Account{
			Name: p.Name, Role: admin.Role(machine.Role(p.Role).String()), By: p.Creator,
			Methods: wire.SignInMethods(p.Methods).Names(), Created: orZero(p.CreatedMillis),
			SignedIn: orZero(p.SignedInMillis), InvitedUntil: orZero(p.InvitedUntilMillis),
			Blocked: slices.ContainsFunc(blocks, func(b storage.Block) bool {
				return b.Subject == machine.PersonPrefix+p.Name
			}),
		}, now))
	}
	return all
}

// StoredAddressesOf describes the address rules in a backup.
func StoredAddressesOf(rules []*storage.AddressRule) (items []api.AddressItem) {
	for _, r := range rules {
		items = append(items, api.AddressItem{
			Name: r.Subject, Ranges: r.Ranges, By: r.Changer, At: api.Time(time.UnixMilli(r.ChangedMillis)),
		})
	}
	return items
}

// ErasedOf describes the erasures that a restore applied.
func ErasedOf(erasures []restore.RestoredErasure) []api.Erased {
	docs := []api.Erased{}
	for _, e := range erasures {
		docs = append(docs, api.Erased{Name: e.Name, ID: hex.EncodeToString(e.ID[:])})
	}
	return docs
}
