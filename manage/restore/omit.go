package restore

import (
	"crypto/sha256"
	"encoding/hex"
	"strconv"
	"strings"
	"time"

	noderestore "github.com/sealmq/sealmq/broker/restore"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/storage"
)

// Omission chooses the ledger entries that a restore or an export does not apply.
type Omission struct {
	Selectors []string // each is NAME, FIRST..LAST or by=PRINCIPAL
	Code      string   // confirms the list of the chosen entries
}

// IsUsed reports whether the operator has asked to omit anything.
func (o Omission) IsUsed() bool { return len(o.Selectors) > 0 || o.Code != "" }

const earlierBackupHint = "choose a backup from before the first unwanted entry: sealmq backup ls"

// ChooseEntries returns the selected entries that would otherwise apply.
func (o Omission) ChooseEntries(e Env, all []noderestore.LedgerItem) (chosen []noderestore.LedgerItem, err error) {
	if len(o.Selectors) == 0 {
		return nil, fail.Usage("--confirm-omit requires --omit")
	}
	selected, err := selectEntries(all, o.Selectors)
	if err != nil {
		return nil, fail.WithHint(err, "to list the entries, run: sealmq backup ledger --key FILE")
	}
	var reflected []noderestore.LedgerItem
	for _, item := range selected {
		switch item.State {
		case noderestore.LedgerApplies:
			item.State = noderestore.LedgerOmitted
			chosen = append(chosen, item)
		case noderestore.LedgerInBackup:
			reflected = append(reflected, item)
		}
	}
	if len(reflected) > 0 && len(chosen) == 0 {
		return nil, fail.WithHint(fail.Usage("--omit: the backup already reflects these entries"), earlierBackupHint)
	}
	if len(reflected) > 0 {
		e.Warn("warning: the backup already reflects these entries, so they stay in effect. To undo them, " +
			earlierBackupHint)
		e.printEntries(reflected)
	}
	if twins := findRepeatedEntries(all, chosen); len(twins) > 0 {
		e.Warn("warning: these entries repeat omitted ones, and still apply unless you add them to --omit")
		e.printEntries(twins)
	}
	return chosen, nil
}

// findRepeatedEntries returns the other entries that have the same effect as a chosen one.
func findRepeatedEntries(all, chosen []noderestore.LedgerItem) (twins []noderestore.LedgerItem) {
	ids, deeds := storage.Omissions{}, map[storage.LedgerEntry]bool{}
	for _, item := range chosen {
		ids[item.ID] = true
		deeds[item.Deed()] = true
	}
	for _, item := range all {
		if item.State == noderestore.LedgerApplies && deeds[item.Deed()] && !ids[item.ID] {
			twins = append(twins, item)
		}
	}
	return twins
}

// selectEntries returns the entries that any selector matches, in their order. Each selector must match an entry.
func selectEntries(all []noderestore.LedgerItem, selectors []string) (selected []noderestore.LedgerItem, err error) {
	positions := map[string][]int{}
	for i, item := range all {
		for _, key := range []string{item.ID.Name(), "by=" + escapeText(item.Entry.Principal)} {
			positions[key] = append(positions[key], i)
		}
	}
	matched := make([]bool, len(all))
	for _, selector := range selectors {
		matches := positions[selector]
		first, last, _ := strings.Cut(selector, "..")
		if from, to := positions[first], positions[last]; from != nil && to != nil && !strings.Contains(selector, "=") {
			for i := from[0]; i <= to[0]; i++ {
				matches = append(matches, i)
			}
		}
		if len(matches) == 0 {
			return nil, fail.Usage("--omit: %q matches no entry of the ledger", selector)
		}
		for _, i := range matches {
			matched[i] = true
		}
	}
	for i, item := range all {
		if matched[i] {
			selected = append(selected, item)
		}
	}
	return selected, nil
}

// ConfirmEntries lists the entries and returns an error, unless the operator has passed the code of exactly that list.
// --yes would not do: a kit needs it anyway, and a selector may match more entries by the next run.
func (o Omission) ConfirmEntries(e Env, chosen []noderestore.LedgerItem) error {
	digest := sha256.New()
	for _, item := range chosen {
		digest.Write(item.ID[:])
	}
	code := hex.EncodeToString(digest.Sum(nil)[:8])
	if len(chosen) == 0 || o.Code == code {
		return nil
	}
	e.printEntries(chosen)
	problem := "--omit needs a confirmation"
	if o.Code != "" {
		problem = "--confirm-omit has the code of another list"
	}
	return fail.WithHint(fail.Usage("%s: the entries above (%d) would be undone. Erased messages come back despite "+
		"their erasure certificates, and revoked access works again", problem, len(chosen)),
		"if all of them are unwanted, add --confirm-omit %s", code)
}

// printEntries shows ledger entries to the operator as a table, even in quiet mode.
func (e Env) printEntries(items []noderestore.LedgerItem) {
	e.Warn(strings.TrimSuffix(api.Text(DescribeEntries(items)), "\n"))
}

// DescribeEntries returns the document that lists some ledger entries.
func DescribeEntries(items []noderestore.LedgerItem) api.LedgerEntries {
	all := api.LedgerEntries{}
	for _, item := range items {
		kind, object := item.Describe()
		all = append(all, api.LedgerEntry{
			Name: item.ID.Name(), Time: api.Time(time.UnixMilli(item.Entry.TimeMillis)), State: string(item.State),
			By: escapeText(item.Entry.Principal), Type: kind, Of: escapeText(object), Mailbox: escapeText(item.Mailbox),
		})
	}
	return all
}

// escapeText escapes the characters outside printable ASCII, so that a forged entry can neither add lines to a list nor
// hide some.
func escapeText(text string) string {
	quoted := strconv.QuoteToASCII(text)
	return quoted[1 : len(quoted)-1]
}
