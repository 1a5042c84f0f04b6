package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/doctor"
)

const doctorHelp = `Looks at nodes, disks, clocks, certificates, settings, backups and mailboxes, and says what
is wrong, how it knows, and what to do next. It needs no quorum, and repairs nothing. For an
operator, each node also rehearses its next start, as for "node restart-all --dry-run".

On the host of a node, add --config: it then also looks at the node's files, their owners
and its unit of systemd. That works without a context, and while the node is down.

  problem   something does not work, or will not after the next restart: exit code 11
  warning   it works, and needs attention: exit code 11 with --strict
  note      worth knowing`

type examination struct {
	*app
	config, unit, root string
	skip               []string
	strict             bool
}

func newDoctor(a *app) *cobra.Command {
	e := &examination{app: a}
	c := &cobra.Command{
		Use: "doctor", Short: "Find what is wrong, and say what to do", Long: doctorHelp, Args: cobra.NoArgs,
		Example: `  sealmq doctor
  sudo sealmq doctor --config /etc/sealmq/config.toml`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if e.config == "" && (cmd.Flags().Changed("unit") || cmd.Flags().Changed("root")) {
				return errNoConfig
			}
			return e.run(cmd.Context())
		},
	}
	c.Flags().StringVar(&e.config, "config", "", "also look at the node on this host whose configuration is `FILE`")
	c.Flags().StringVar(&e.unit, "unit", "sealmq", "`NAME` of that node's unit")
	c.Flags().StringVar(&e.root, "root", "/", "look for the unit in the file system under `DIR`")
	c.Flags().StringSliceVar(&e.skip, "skip", nil, "leave out the findings with this `ID`")
	c.Flags().BoolVar(&e.strict, "strict", false, "fail on warnings, too")
	return c
}

func (e *examination) run(ctx context.Context) error {
	for _, id := range e.skip {
		if !slices.ContainsFunc(doctor.Kinds(), func(k doctor.Kind) bool { return k.ID == id }) {
			return usage("--skip %s: there is no such finding; an id stands in brackets behind each", id)
		}
	}
	facts := doctor.NewFacts()
	if err := e.lookAtCluster(ctx, facts); err != nil {
		return err
	}
	if e.config != "" {
		if err := e.lookAtNode(facts); err != nil {
			return err
		}
	}
	skipped := func(f doctor.Finding) bool { return slices.Contains(e.skip, f.ID) }
	d := diagnosisOf(slices.DeleteFunc(doctor.Diagnose(facts), skipped))
	if err := e.out.document(d); err != nil {
		return err
	}
	if d.Problems > 0 || e.strict && d.Warnings > 0 {
		return &failure{exit: exitFindings, silent: true, message: "something is wrong"}
	}
	return nil
}

// lookAtCluster adds the files of the context, and what the cluster says. It fails only if it was asked wrongly, or
// interrupted.
func (e *examination) lookAtCluster(ctx context.Context, f *doctor.Facts) error {
	if _, err := e.contextFile(); err != nil {
		if e.config == "" || e.context != "" {
			return err
		}
		f.Unchecked["cluster"] = err.Error()
		return nil
	}
	file, err := e.loadContext()
	if f.Context = err; err != nil {
		return nil
	}
	dir, err := e.identityDir()
	if err != nil {
		return err
	}
	f.ReadOwners(dir, "")
	err = e.with(ctx, func(ctx context.Context, c *client.Client) error {
		f.AskCluster(ctx, c)
		if errors.Is(ctx.Err(), context.Canceled) {
			return ctx.Err()
		}
		return f.Unreachable
	})
	if f.Unreachable = err; errors.Is(err, context.Canceled) {
		return err
	}
	f.ReadCertificates(file.CAFile(), filepath.Join(dir, "client.crt")) // connecting may have renewed it
	return nil
}

// lookAtNode adds what the files of a node say. It comes last, because root goes on as the node's user.
func (e *examination) lookAtNode(f *doctor.Facts) (err error) {
	if _, err := readSmallFile(e.config); err != nil {
		return usage("--config %s: %s", e.config, plainFileError(err))
	}
	h := &doctor.Host{Config: e.config}
	f.Host = h
	if h.Unit, err = doctor.ReadUnit(e.root, e.unit); err != nil {
		f.Unchecked["unit"] = err.Error()
	}
	// All but the start can be looked at without the root key, which may be a credential that only the unit has.
	c, err := readConfig(e.config, os.Environ(), map[string]string{"root_key": "file:-", "old_root_key": ""})
	if h.Refusal = err; err != nil {
		return nil
	}
	o := c.options()
	h.Node, h.Cluster, h.Zone, h.Settings = o.Node, fmt.Sprintf("%x", o.Cluster), o.Zone, o.Alike()
	h.Paths = c.startPaths()
	f.ReadOwners(o.DataDir, h.Unit.Last("User"), e.config)
	for _, name := range c.publicFiles() {
		f.ReadCertificates(c.path(name))
	}
	if _, err := os.ReadDir(o.DataDir); errors.Is(err, fs.ErrPermission) {
		f.Unchecked[o.DataDir] = "this user may not read it; root may"
		return nil
	}
	h.Stopped = !broker.InUse(o.DataDir)
	if err := e.rehearse(h); err != nil && needsUnit(err, h.Unit) {
		f.Unchecked["start"] = err.Error()
	} else if h.Refusal = err; err != nil && explain(err).code != "config" {
		h.Advice = explain(err).hint
	}
	return nil
}

// startPaths returns the files that the node needs to start. It reads the root keys' settings again, which
// [examination.lookAtNode] has left out.
func (c *config) startPaths() []string {
	if whole, err := readConfig(c.file, os.Environ(), nil); err == nil {
		c = whole
	}
	paths := []string{c.file}
	for _, k := range keys {
		if (k.kind == kindPath || k.kind == kindSecret) && c.text(k.name) != "" {
			paths = append(paths, c.path(k.name))
		}
	}
	return paths
}

// needsUnit reports whether a start may have failed only because it lacks what the unit gives the node.
func needsUnit(err error, u *doctor.Unit) bool {
	return strings.Contains(err.Error(), "$CREDENTIALS_DIRECTORY") ||
		explain(err).code == "key_service" && u.Last("Environment")+u.Last("EnvironmentFile") != ""
}

func (e *examination) rehearse(h *doctor.Host) error {
	c, err := e.loadNode(e.config, nil)
	if err != nil {
		return err
	}
	found, err := broker.Rehearse(c.options())
	for _, late := range found.Late {
		h.Late = append(h.Late, c.problem(late.Option, late.Reason))
	}
	return c.place(err)
}

type findingDoc struct {
	ID       string `json:"id"`
	Severity string `json:"severity"` // problem, warning or note
	Summary  string `json:"summary"`
	Subject  string `json:"subject,omitempty"`
	Evidence string `json:"evidence"`
	Next     string `json:"next"`
}

func findingsOf(all []doctor.Finding) []findingDoc {
	docs := []findingDoc{}
	for _, f := range all {
		docs = append(docs, findingDoc{f.ID, string(f.Severity), f.Summary, f.Subject, f.Evidence, f.Next})
	}
	return docs
}

func (d findingDoc) render(p *page) {
	const indent = "         "
	p.line("%-8s %s [%s]", strings.ToUpper(d.Severity), strings.TrimSuffix(d.Summary+": "+d.Subject, ": "), d.ID)
	p.line("%s%s", indent, strings.ReplaceAll(d.Evidence, "\n", "\n"+indent))
	p.line("%snext: %s", indent, d.Next)
}

type diagnosisDoc struct {
	Kind     string       `json:"kind"`
	Problems int          `json:"problems"`
	Warnings int          `json:"warnings"`
	Items    []findingDoc `json:"items"`
}

func diagnosisOf(all []doctor.Finding) diagnosisDoc {
	count := map[doctor.Severity]int{}
	for _, f := range all {
		count[f.Severity]++
	}
	return diagnosisDoc{"Diagnosis", count[doctor.Problem], count[doctor.Warning], findingsOf(all)}
}

func (d diagnosisDoc) render(p *page) {
	for _, f := range d.Items {
		f.render(p)
	}
	p.line("%d problem(s), %d warning(s)", d.Problems, d.Warnings)
}
