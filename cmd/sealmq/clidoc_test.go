package main

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/cmd/internal/command/bench"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/nodeconfig"
)

// TestCLIDocument checks that docs/reference/cli.md says what the commands say. With -update it writes the page.
func TestCLIDocument(t *testing.T) {
	path := filepath.Join("..", "..", "docs", "reference/cli.md")
	got := cliDocument()
	if *update {
		if err := os.WriteFile(path, got, 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got, want) {
		t.Error("docs/reference/cli.md is out of date: go test ./cmd/sealmq -run TestCLIDocument -update")
	}
}

// cliDocument returns the page: first what people look up, then each command, in the order in which a user needs them.
func cliDocument() []byte {
	root := newRoot(&cli.App{Out: cli.NewOutput(new(bytes.Buffer), new(bytes.Buffer))})
	var d cliPage
	d.text("# Command line")
	d.text("This page describes every `sealmq` command, flag, node setting and exit code. It is generated from the " +
		"program's help, which `sealmq help COMMAND` prints.")
	d.text("[Settings](#settings) · [Exit codes](#exit-codes) · [Environment](#environment)")
	d.commands(root)
	d.text("Every command accepts these global flags:")
	d.fence(root.PersistentFlags().FlagUsagesWrapped(flagColumns))
	d.text("## Settings")
	d.help(configurationIntro)
	var settings [][]string
	for _, k := range nodeconfig.Keys {
		settings = append(settings, []string{code(k.Name), code(k.Default), k.Help})
	}
	d.table([]string{"key", "default", "meaning"}, settings)
	d.text("## Exit codes")
	var exits [][]string
	for _, c := range fail.ExitCodes {
		exits = append(exits, []string{strconv.Itoa(c.Code), c.Meaning, c.Again})
	}
	d.table([]string{"code", "meaning", "try again"}, exits)
	d.text(questionsHelp)
	d.text("## Environment")
	var environment [][]string
	for _, v := range variables {
		environment = append(environment, []string{code(v[0]), v[1]})
	}
	d.table([]string{"variable", "meaning"}, environment)
	for _, g := range root.Groups() {
		d.text("## " + strings.TrimSuffix(g.Title, ":"))
		for _, c := range root.Commands() {
			if c.GroupID == g.ID && c.Name() != "help" {
				d.command(c, 3)
			}
		}
	}
	return append(bytes.TrimRight(d.b.Bytes(), "\n"), '\n')
}

// flagColumns is the width of lists of flags.
const flagColumns = 118

// cliPage is a page of Markdown that is being written.
type cliPage struct{ b bytes.Buffer }

func (d *cliPage) text(paragraph string) { d.b.WriteString(paragraph + "\n\n") }

func (d *cliPage) fence(text string) { d.text("```\n" + strings.TrimRight(text, "\n") + "\n```") }

func (d *cliPage) table(heading []string, rows [][]string) {
	rows = append([][]string{heading, slices.Repeat([]string{"---"}, len(heading))}, rows...)
	for _, r := range rows {
		d.b.WriteString("| " + strings.Join(r, " | ") + " |\n")
	}
	d.b.WriteString("\n")
}

func code(text string) string {
	if text == "" {
		return ""
	}
	return "`" + text + "`"
}

// quotedCommand matches a command that a help text names.
var quotedCommand = regexp.MustCompile(`"(sealmq[^"]*)"`)

// help writes a help text as Markdown. Indented paragraphs are tables or commands, and keep their columns.
func (d *cliPage) help(text string) {
	var columns []string
	flush := func() {
		if columns != nil {
			d.fence(strings.Join(columns, "\n\n"))
			columns = nil
		}
	}
	for paragraph := range strings.SplitSeq(strings.TrimSpace(text), "\n\n") {
		if strings.HasPrefix(paragraph, "  ") {
			columns = append(columns, paragraph)
			continue
		}
		flush()
		d.text(quotedCommand.ReplaceAllString(paragraph, "`$1`"))
	}
	flush()
}

// commands lists the commands by their groups.
func (d *cliPage) commands(root *cobra.Command) {
	var rows [][]string
	for _, g := range root.Groups() {
		rows = append(rows, []string{"**" + strings.TrimSuffix(g.Title, ":") + "**", ""})
		for _, c := range root.Commands() {
			if c.GroupID == g.ID && c.Name() != "help" {
				rows = append(rows, []string{fmt.Sprintf("[`%s`](#%s)", c.Name(), anchor(c)), c.Short})
			}
		}
	}
	d.table([]string{"command", ""}, rows)
}

func anchor(c *cobra.Command) string { return strings.ReplaceAll(c.CommandPath(), " ", "-") }

// command writes a command and its subcommands.
func (d *cliPage) command(c *cobra.Command, level int) {
	d.text(strings.Repeat("#", level) + " " + c.CommandPath())
	switch {
	case c.Name() == "completion":
		d.completion(c)
		return
	case c.Long == "" || c.Long == c.Parent().Long:
		d.text(c.Short + ".")
	default:
		d.help(strings.TrimSuffix(c.Long, bench.MoreHelp)) // that help is already on this page
	}
	shared := sharedFlags(c)
	if !c.HasSubCommands() || strings.Contains(c.Use, " ") {
		usage := c.UseLine() // taken before the command's flags are merged with the global ones
		own, unused := ownFlags(c)
		d.fence(usage + "\n\n" + own.FlagUsagesWrapped(flagColumns))
		if unused != nil && c.Parent().Name() == "bench" { // other commands hide flags that are not for users
			d.text("This command does not accept " + strings.Join(unused, ", ") + ".")
		}
	} else if c.HasAvailablePersistentFlags() {
		d.fence(c.PersistentFlags().FlagUsagesWrapped(flagColumns))
	} else if shared != nil {
		d.text("These flags apply to every benchmark, unless its section states otherwise:")
		d.fence(shared.FlagUsagesWrapped(flagColumns))
	}
	if c.Example != "" {
		d.fence(c.Example)
	}
	for _, sub := range c.Commands() {
		if !sub.Hidden {
			d.command(sub, level+1)
		}
	}
}

// sharedFlags returns the flags of the first benchmark, which the others have as well. It returns nil for other
// commands.
func sharedFlags(c *cobra.Command) *pflag.FlagSet {
	if c.Name() != "bench" {
		return nil
	}
	return c.Commands()[0].LocalFlags()
}

// ownFlags returns the flags of a command without those that the page describes elsewhere: settings, and flags that all
// commands of its parent share. unused are shared flags that this command does not take.
func ownFlags(c *cobra.Command) (own *pflag.FlagSet, unused []string) {
	shared := sharedFlags(c.Parent())
	own = pflag.NewFlagSet("", pflag.ContinueOnError)
	c.LocalFlags().VisitAll(func(f *pflag.Flag) {
		switch {
		case f.Hidden:
			unused = append(unused, code("--"+f.Name))
		case c.Name() == "server" && isSetting(f.Name):
		case shared == nil || !sameFlag(shared.Lookup(f.Name), f):
			own.AddFlag(f)
		}
	})
	return own, unused
}

func isSetting(flag string) bool {
	return slices.ContainsFunc(nodeconfig.Keys, func(k nodeconfig.Key) bool { return k.Flag() == flag })
}

func sameFlag(a, b *pflag.Flag) bool {
	return a != nil && a.DefValue == b.DefValue && a.Usage == b.Usage
}

// completion writes one paragraph instead of a section for each shell. The help of the program has these.
func (d *cliPage) completion(c *cobra.Command) {
	var shells []string
	for _, shell := range c.Commands() {
		shells = append(shells, shell.Name())
	}
	d.fence(c.CommandPath() + " " + strings.Join(shells, "|"))
	d.text(c.Short + ". Add `--help` for installation instructions.")
}
