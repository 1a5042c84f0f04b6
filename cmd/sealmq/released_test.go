package main

import (
	"fmt"
	"io"
	"reflect"
	"slices"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/cmd/internal/clidoc"
	"github.com/sealmq/sealmq/internal/audit"
	"github.com/sealmq/sealmq/internal/schema"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/nodeconfig"
	"github.com/sealmq/sealmq/test/testkit/released"
)

// Scripts keep their commands, flags, settings, codes and JSON. Unlike a golden file, the list does not follow -update.
func TestReleasedAPI(t *testing.T) {
	released.Check(t, "testdata/released.txt",
		slices.Concat(listFlags(), listSettings(), listCodes(), listJSONFields()))
}

func listFlags() (lines []string) {
	var walk func(c *cobra.Command)
	walk = func(c *cobra.Command) {
		lines = append(lines, c.CommandPath())
		c.LocalFlags().VisitAll(func(f *pflag.Flag) {
			lines = append(lines, fmt.Sprintf("%s --%s, default %q", c.CommandPath(), f.Name, f.DefValue))
			if f.Shorthand != "" {
				lines = append(lines, fmt.Sprintf("%s --%s is -%s", c.CommandPath(), f.Name, f.Shorthand))
			}
		})
		for _, sub := range c.Commands() {
			if !sub.Hidden {
				walk(sub)
			}
		}
	}
	walk(newRoot(&cli.App{Out: cli.NewOutput(io.Discard, io.Discard)}))
	return lines
}

func listSettings() (lines []string) {
	for _, k := range nodeconfig.Keys {
		lines = append(lines, "node setting "+k.Name)
	}
	for _, s := range schema.Settings {
		lines = append(lines, fmt.Sprintf("mailbox setting %s, level %d, default %s", s.Name, s.Level, s.DefaultText()))
		for _, v := range s.Values {
			lines = append(lines, fmt.Sprintf("mailbox setting %s=%s, level %d", s.Name, v.Word, max(s.Level, v.Level)))
		}
	}
	for _, v := range variables {
		lines = append(lines, "variable "+v[0])
	}
	return lines
}

func listCodes() (lines []string) {
	for code, exit := range fail.NodeExits {
		lines = append(lines, fmt.Sprintf("error %s, exit code %d", code, exit))
	}
	for _, kind := range slices.Concat(audit.Kinds, audit.AccessKinds) {
		lines = append(lines, "audit event "+kind)
	}
	return lines
}

// unsampledDocuments are the documents that sampleDocuments lacks.
var unsampledDocuments = []any{
	api.Error{Kind: "Error"},
	api.Fanout{Kind: "Published"},
	api.MailboxHistory{Kind: "MailboxHistory"},
	api.Organisation{Kind: "Organisation"},
	api.OrganisationStatus{Kind: "OrganisationStatus"},
	api.ReportVerified{Kind: "ReportVerified"},
	api.ServiceList{Kind: "ServiceList"},
	api.SignedRequests{Kind: "SignedRequestList"},
	api.StatementList{Kind: "StatementList"},
	api.TrustedOrganisations{Kind: "TrustedOrganisationList"},
	api.UnsignedSenders{Kind: "UnsignedSenderList"},
	api.StatusWithHistory{Status: api.Status{Kind: "Status"}},
	clidoc.BenchFeatures{Kind: "BenchFeatures"},
	clidoc.BenchLayers{Kind: "BenchLayers"},
	clidoc.BenchScale{Kind: "BenchScale"},
}

// listJSONFields lists the fields by the kind of their document, so that the Go types can be renamed.
func listJSONFields() (lines []string) {
	documents := slices.Clone(unsampledDocuments)
	for _, d := range sampleDocuments() {
		documents = append(documents, d)
	}
	for _, d := range documents {
		value := reflect.Indirect(reflect.ValueOf(d))
		lines = append(lines, released.JSONFields("json "+value.FieldByName("Kind").String(), value.Type())...)
	}
	return lines
}
