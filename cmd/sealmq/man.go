package main

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// newMan returns the command that packages are made with. $SOURCE_DATE_EPOCH gives the date of the pages.
func newMan() *cobra.Command {
	return &cobra.Command{
		Use: "man DIR", Short: "Write a manual page for each command", Hidden: true, Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			date := time.Now()
			if seconds, err := strconv.ParseInt(os.Getenv("SOURCE_DATE_EPOCH"), 10, 64); err == nil {
				date = time.Unix(seconds, 0)
			}
			if err := os.MkdirAll(args[0], 0o777); err != nil {
				return err
			}
			return writeManPages(args[0], cmd.Root(), date.UTC())
		},
	}
}

// writeManPages writes the pages of a command and of all below it.
func writeManPages(dir string, c *cobra.Command, date time.Time) error {
	var p manPage
	p.macro(".TH %s 1 %s SealMQ", strings.ToUpper(manName(c)), date.Format(time.DateOnly))
	p.macro(".SH NAME")
	p.text(manName(c) + " - " + c.Short)
	if c.Runnable() {
		p.macro(".SH SYNOPSIS")
		p.text(c.UseLine())
	}
	p.section("DESCRIPTION", cmp.Or(c.Long, c.Short+"."))
	if c.Runnable() {
		p.flags("OPTIONS", c.LocalFlags())
		p.flags("COMMON OPTIONS", c.InheritedFlags())
	}
	if c.Example != "" {
		p.section("EXAMPLES", c.Example)
	}
	p.macro(".SH SEE ALSO")
	if c.HasParent() {
		p.reference(c.Parent())
	}
	for _, sub := range c.Commands() {
		if sub.Hidden {
			continue
		}
		p.reference(sub)
		if err := writeManPages(dir, sub, date); err != nil {
			return err
		}
	}
	return os.WriteFile(filepath.Join(dir, manName(c)+".1"), []byte(p.String()), 0o666)
}

func manName(c *cobra.Command) string { return strings.ReplaceAll(c.CommandPath(), " ", "-") }

// manPage is a page in roff that is being written.
type manPage struct{ strings.Builder }

var roffEscapes = strings.NewReplacer(`\`, `\e`, "-", `\-`, "'", `\(aq`, "`", `\(ga`, "~", `\(ti`, "\t", "    ")

func (p *manPage) macro(format string, args ...any) { fmt.Fprintf(p, format+"\n", args...) }

func (p *manPage) text(lines string) {
	for line := range strings.SplitSeq(lines, "\n") {
		if strings.HasPrefix(line, ".") {
			p.WriteString(`\&`)
		}
		p.WriteString(roffEscapes.Replace(line) + "\n")
	}
}

// section writes a help text. Paragraphs with columns or indented lines stay as they are.
func (p *manPage) section(title, help string) {
	p.macro(".SH %s", title)
	for i, paragraph := range strings.Split(strings.Trim(help, "\n"), "\n\n") {
		if i > 0 {
			p.macro(".PP")
		}
		if !strings.Contains(paragraph, "  ") {
			p.text(paragraph)
			continue
		}
		p.macro(".nf")
		p.text(paragraph)
		p.macro(".fi")
	}
}

func (p *manPage) flags(title string, flags *pflag.FlagSet) {
	if flags.HasAvailableFlags() {
		p.macro(".SH %s", title)
	}
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Hidden {
			return
		}
		value, usage := pflag.UnquoteUsage(f)
		name := strings.TrimSpace("--" + f.Name + " " + value)
		if f.Shorthand != "" {
			name = "-" + f.Shorthand + ", " + name
		}
		switch f.DefValue {
		case "", "0", "0s", "false", "[]":
		default:
			usage += " (default " + f.DefValue + ")"
		}
		p.macro(".TP\n.B %s", roffEscapes.Replace(name))
		p.text(usage)
	})
}

func (p *manPage) reference(c *cobra.Command) {
	p.macro(".TP\n.BR %s (1)", manName(c))
	p.text(c.Short)
}
