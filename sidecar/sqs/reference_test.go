package sqs

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

// referenceTable returns the first columns of the first table in a section of docs/reference/sqs.md. A row whose
// first cell lists several names counts as one row for each.
func referenceTable(t *testing.T, heading string, columns int) (rows []string) {
	page, err := os.ReadFile("../../docs/reference/sqs.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "\n## "+heading+"\n")
	_, table, _ := strings.Cut(section, "---|\n")
	table, _, _ = strings.Cut(table, "\n\n")
	for row := range strings.Lines(strings.ReplaceAll(table, "`", "")) {
		cells := strings.Split(row, "|")[1 : 1+columns]
		for i := range cells {
			cells[i] = strings.TrimSpace(cells[i])
		}
		for name := range strings.SplitSeq(cells[0], ", ") {
			rows = append(rows, name+" | "+strings.Join(cells[1:], " | "))
		}
	}
	return rows
}

func compareRows(t *testing.T, page, code []string) {
	t.Helper()
	for _, row := range code {
		if !slices.Contains(page, row) {
			t.Errorf("docs/reference/sqs.md lacks a row that begins with: %s", row)
		}
	}
	for _, row := range page {
		if !slices.Contains(code, row) {
			t.Errorf("docs/reference/sqs.md has a row that the code lacks: %s", row)
		}
	}
}

func TestReference(t *testing.T) {
	var rows []string
	for _, a := range actions {
		if (a.serve == nil) == (a.refused == "") {
			t.Errorf("%s must be either served or refused", a.name)
		}
		rows = append(rows, a.name+" | "+map[bool]string{true: "Yes", false: "No"}[a.serve != nil])
	}
	compareRows(t, referenceTable(t, "Actions", 2), rows)

	rows = nil
	for _, a := range attributes {
		kind := [...]string{fromSetting: "Setting", fromLabel: "Label", fromName: "Fixed",
			fromStat: "Statistic"}[a.source]
		if a.fifoOnly {
			kind += ", FIFO only"
		}
		rows = append(rows, a.name+" | "+kind+" | "+a.initial)
	}
	compareRows(t, referenceTable(t, "Queue attributes", 3), rows)

	rows = nil
	for _, k := range errorKinds {
		code := ""
		if k.code != k.name {
			code = strings.Replace(k.code, legacyPrefix, "…", 1)
		}
		rows = append(rows, fmt.Sprint(k.name, " | ", k.status, " | ", code))
	}
	compareRows(t, referenceTable(t, "Errors", 3), rows)
}
