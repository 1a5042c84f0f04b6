package storage

import (
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// What a restore does with each table. "What a restore carries over" in docs/reference/backups.md tells users.
var (
	// The rows of these tables come back as they are.
	tablesThatComeBack = strings.Fields(`Applied Group Levels Restored Point Clock Name ID Owner Identity Mailbox State
		Record Page Address Parked ParkedOrder ParkedID Session Header HeaderCheck Keyed Producer KeptID Expiry
		Grant Block AddressRule Renewal Ledger ErasedName Audit Account Retained OrderKey Quota Person Issuer
		Receipt ReceiptQueue ReceiptsTaken ReceiptRequest OwedReceipts Statement Withdrawal Omission Revocation`)
	// A backup leaves these tables of a group's state out.
	tablesLeftOut = map[string]string{
		"Config":  "the restored cluster has other nodes",
		"Layout":  "the restored cluster has other nodes",
		"Backups": "a restore lists the backups as something to set up: see the next test",
		"Keyring": "it comes back with the secrets",
	}
	// These are no tables of a group's state.
	tablesElsewhere = map[string]string{
		"Secret": "it comes back with the secrets", "Body": "it comes back with the bodies",
		"Relocation": "a restore writes it with the bodies", "KeyedHash": "it comes back with the summary",
		"Format": "the new stores have their own", "Missing": "it is about the disk of one node",
		"Absent": "it is about the disk of one node",
	}
)

func TestEveryTableComesBackOrIsListed(t *testing.T) {
	s := openOn(t, vfs.NewMem(), true)
	defer closeStores(t, s)
	tables := declaredTables(t)
	if known := len(tablesThatComeBack) + len(tablesLeftOut) + len(tablesElsewhere); len(tables) != known {
		t.Errorf("there are %d tables, and this test knows %d", len(tables), known)
	}
	for _, table := range tables {
		name, comesBack := table[1], slices.Contains(tablesThatComeBack, table[1])
		if tablesElsewhere[name] != "" {
			continue
		} else if !comesBack && tablesLeftOut[name] == "" {
			t.Errorf("say what a restore does with table%s: here, and in docs/reference/backups.md", name)
			continue
		}
		number, _ := strconv.ParseUint(table[2], 0, 8)
		if err := s.dbs[State].Set(newKey(nil, 0, byte(number)).str(name), nil, pebble.NoSync); err != nil {
			t.Fatal(err)
		}
		inBackup := false
		err := s.Reader(0).BackupRows(func(k, _ []byte) error {
			inBackup = inBackup || string(k[3:]) == name
			return nil
		})
		if err != nil || inBackup != comesBack {
			t.Errorf("table%s is in a backup: %v, %v", name, inBackup, err)
		}
	}
}

// The row about backups is in no backup, so a field that is added to it would be forgotten without a word.
func TestEveryFieldAboutBackupsComesBackOrIsListed(t *testing.T) {
	const (
		inTheSummary = "Recipients EveryMillis RateBytes ToDo"
		listed       = "Destination"
		// These describe the former signer and its backups. The restored cluster has others.
		beginAnew = `Version Secret FreshMillis AskedMillis AskedRateBytes StartedMillis Run EndedMillis Failure Newest
			Verified VerifiedMillis LedgerShipped OldestSecretsMillis Damage KitMillis KitDigest Replay
			Drill Comparison Newer Origin`
	)
	for _, f := range reflect.VisibleFields(reflect.TypeFor[Backups]()) {
		if !slices.Contains(strings.Fields(inTheSummary+" "+listed+" "+beginAnew), f.Name) {
			t.Errorf("say what a restore does with Backups.%s", f.Name)
		}
	}
}

// A restore with more groups must know to whom the rows of each table of a mail group belong.
func TestEveryMailTableCanBeSplit(t *testing.T) {
	const ofControl = `Grant Block AddressRule Renewal Ledger ErasedName Account Quota Person Issuer
		Statement Withdrawal Omission Revocation`
	s := openOn(t, vfs.NewMem(), true)
	defer closeStores(t, s)
	split := s.Split(1, 2, nil)
	defer split.Close()
	for _, table := range declaredTables(t) {
		if !slices.Contains(tablesThatComeBack, table[1]) || slices.Contains(strings.Fields(ofControl), table[1]) {
			continue
		}
		number, _ := strconv.ParseUint(table[2], 0, 8)
		k := newKey(nil, 1, byte(number)).bytes(make([]byte, 32))
		if err := split.routeRow(k[2], k[3:], k, nil); err != nil &&
			strings.Contains(err.Error(), "belongs to no mailbox") {
			t.Errorf("add table%s to numberAt, or list it here as a table of the control group", table[1])
		}
	}
}

// declaredTables returns the declaration, the name and the number of each table.
func declaredTables(t *testing.T) [][]string {
	var sources []byte
	files, _ := filepath.Glob("*.go")
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		sources = append(sources, text...)
	}
	return regexp.MustCompile(`\btable([A-Z]\w*) += (0x\w+|\d+)`).FindAllStringSubmatch(string(sources), -1)
}
