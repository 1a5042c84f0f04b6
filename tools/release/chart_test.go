package main

import (
	"bytes"
	"testing"
)

func TestPackagedChartHasTheVersionOfTheBuild(t *testing.T) {
	needs(t, "git")
	const version = "9.1.0-dev.20270102030405-abcdef012345"
	all := files{}
	must(t, all.readDocuments())
	all.stampChart(version)
	if !bytes.Contains(all[chartFile], []byte("\nversion: "+version+"\nappVersion: "+version+"\n")) {
		t.Errorf("the chart is:\n%s", all[chartFile])
	}
}
