package backup

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/storage"
)

// omitFlags choose the ledger entries that a command does not apply.
type omitFlags struct {
	selectors []string
	code      string
}

func (f *omitFlags) addSelectors(c *cobra.Command) {
	c.Flags().StringSliceVar(&f.selectors, "omit", nil,
		"do not apply these ledger `ENTRIES`: each is NAME, FIRST..LAST or by=PRINCIPAL")
}

func (f *omitFlags) addConfirmation(c *cobra.Command) {
	c.Flags().StringVar(&f.code, "confirm-omit", "", "`CODE` that is printed with the list of entries to omit")
}

func (f *omitFlags) isUsed() bool { return len(f.selectors) > 0 || f.code != "" }

const earlierBackupHint = "choose a backup from before the first unwanted entry: sealmq backup ls"

// chooseEntries returns the selected entries that would otherwise apply.
func (f *omitFlags) chooseEntries(a *cli.App, all []node.LedgerItem) (chosen []node.LedgerItem, err error) {
	if len(f.selectors) == 0 {
		return nil, fail.Usage("--confirm-omit requires --omit")
	}
	selected, err := selectEntries(all, f.selectors)
	if err != nil {
		return nil, fail.WithHint(err, "to list the entries, run: sealmq backup ledger --key FILE")
	}
	var reflected []node.LedgerItem
	for _, item := range selected {
		switch item.State {
		case node.LedgerApplies:
			item.State = node.LedgerOmitted
			chosen = append(chosen, item)
		case node.LedgerInBackup:
			reflected = append(reflected, item)
		}
	}
	if len(reflected) > 0 && len(chosen) == 0 {
		return nil, fail.WithHint(fail.Usage("--omit: the backup already reflects these entries"), earlierBackupHint)
	}
	if len(reflected) > 0 {
		a.Out.Line("warning: the backup already reflects these entries, so they stay in effect. To undo them, " +
			earlierBackupHint)
		printEntries(a, reflected)
	}
	if twins := findTwins(all, chosen); len(twins) > 0 {
		a.Out.Line("warning: these entries repeat omitted ones, and still apply unless you add them to --omit")
		printEntries(a, twins)
	}
	return chosen, nil
}

// findTwins returns the other entries that have the same effect as a chosen one.
func findTwins(all, chosen []node.LedgerItem) (twins []node.LedgerItem) {
	ids, deeds := storage.Omissions{}, map[storage.LedgerEntry]bool{}
	for _, item := range chosen {
		ids[item.ID] = true
		deeds[item.Deed()] = true
	}
	for _, item := range all {
		if item.State == node.LedgerApplies && deeds[item.Deed()] && !ids[item.ID] {
			twins = append(twins, item)
		}
	}
	return twins
}

// selectEntries returns the entries that any selector matches, in their order. Each selector must match an entry.
func selectEntries(all []node.LedgerItem, selectors []string) (selected []node.LedgerItem, err error) {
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

// confirmEntries lists the entries and returns an error, unless the operator has passed the code of exactly that list.
// --yes would not do: a kit needs it anyway, and a selector may match more entries by the next run.
func (f *omitFlags) confirmEntries(a *cli.App, chosen []node.LedgerItem) error {
	digest := sha256.New()
	for _, item := range chosen {
		digest.Write(item.ID[:])
	}
	code := hex.EncodeToString(digest.Sum(nil)[:8])
	if len(chosen) == 0 || f.code == code {
		return nil
	}
	printEntries(a, chosen)
	problem := "--omit needs a confirmation"
	if f.code != "" {
		problem = "--confirm-omit has the code of another list"
	}
	return fail.WithHint(fail.Usage("%s: the entries above (%d) would be undone. Erased messages come back despite "+
		"their erasure certificates, and revoked access works again", problem, len(chosen)),
		"if all of them are unwanted, add --confirm-omit %s", code)
}

func printEntries(a *cli.App, items []node.LedgerItem) {
	a.Out.Line(strings.TrimSuffix(api.Text(describeEntries(items)), "\n"))
}
