package cluster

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
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/doctor"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/nodeconfig"
	"github.com/sealmq/sealmq/manage/parse"
)

const doctorHelp = `Checks nodes, disks, clocks, certificates, settings, backups and mailboxes. For each
finding, it prints what is wrong, the evidence and the next step. The command needs no
quorum and repairs nothing. When an operator runs it, each node also checks that it
could start again, as with "node restart-all --dry-run". When a service runs it, it
rehearses a send to each mailbox that the service may send to, up to 200.

On a node's host, add --config to also check the node's files, their ownership and its
systemd unit. These checks work without a context and while the node is down.

With --security, it also audits the security of the running nodes and their hosts, the
keys, the backups, the grants, the accounts and the address rules. That needs an operator.
A part that cannot be audited is a warning. On the host of sealmq-web, --web-config checks
its settings and files as it does at its start, and audits them. That needs no context.

  problem   something is broken, or will be after the next restart: exit code 11
  warning   something works but needs attention: exit code 11 with --strict
  note      for information only`

type examination struct {
	*cli.App
	config, unit, root string
	webConfig          string
	skip               []string
	strict, security   bool
}

// NewDoctorCommand returns the command "sealmq doctor".
func NewDoctorCommand(a *cli.App) *cobra.Command {
	e := &examination{App: a}
	c := &cobra.Command{
		Use: "doctor", Short: "Diagnose problems and suggest fixes", Long: doctorHelp, Args: cobra.NoArgs,
		Example: `  sealmq doctor
  sealmq doctor --security --strict
  sudo sealmq doctor --config /etc/sealmq/config.toml`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if e.config == "" && (cmd.Flags().Changed("unit") || cmd.Flags().Changed("root") && e.webConfig == "") {
				return fail.ErrNoConfig
			}
			a.AcceptAnyNodeVersion()
			return e.run(cmd.Context())
		},
	}
	c.Flags().StringVar(&e.config, "config", "", "also check the local node with this configuration `FILE`")
	c.Flags().StringVar(&e.webConfig, "web-config", "", "also audit this configuration `FILE` of sealmq-web")
	c.Flags().StringVar(&e.unit, "unit", "sealmq", "`NAME` of the local node's systemd unit")
	c.Flags().StringVar(&e.root, "root", "/", "look for the systemd unit under the root directory `DIR`")
	c.Flags().StringSliceVar(&e.skip, "skip", nil, "omit the findings with this `ID`")
	c.Flags().BoolVar(&e.strict, "strict", false, "also fail on warnings")
	c.Flags().BoolVar(&e.security, "security", false, "also audit the security of the cluster and its hosts")
	return c
}

func (e *examination) run(ctx context.Context) error {
	for _, id := range e.skip {
		if !slices.ContainsFunc(doctor.Kinds(), func(k doctor.Kind) bool { return k.ID == id }) {
			return fail.Usage("--skip %s: there is no such finding; the id is shown in brackets after each finding", id)
		}
	}
	facts := doctor.NewFacts()
	if e.security {
		facts.Security = &doctor.Security{SoughtKeys: true}
	}
	web, err := e.lookAtWebSettings(facts)
	if err != nil {
		return err
	}
	if err := e.lookAtCluster(ctx, facts); err != nil {
		return err
	}
	if e.config != "" {
		if err := e.lookAtNode(facts); err != nil {
			return err
		}
	}
	if web != nil {
		e.lookAtWebFiles(facts, web)
	}
	skipped := func(f doctor.Finding) bool { return slices.Contains(e.skip, f.ID) }
	d := api.DiagnosisOf(slices.DeleteFunc(doctor.Diagnose(facts), skipped))
	if err := e.Out.Document(d); err != nil {
		return err
	}
	if d.Problems > 0 || e.strict && d.Warnings > 0 {
		return &fail.Error{Exit: fail.ExitFindings, Silent: true, Message: "something is wrong"}
	}
	return nil
}

// Diagnose returns the result of "sealmq doctor" without flags.
func Diagnose(ctx context.Context, a *cli.App) (api.Diagnosis, error) {
	facts := doctor.NewFacts()
	if err := (&examination{App: a}).lookAtCluster(ctx, facts); err != nil {
		return api.Diagnosis{}, err
	}
	return api.DiagnosisOf(doctor.Diagnose(facts)), nil
}

// lookAtCluster adds the files of the context, and what the cluster says. It fails only if it was asked wrongly, or
// interrupted.
func (e *examination) lookAtCluster(ctx context.Context, f *doctor.Facts) error {
	if _, err := e.ContextFile(); err != nil {
		if e.config+e.webConfig == "" || e.ContextPath != "" {
			return err
		}
		f.Unchecked["cluster"] = err.Error()
		return nil
	}
	file, err := e.LoadContext()
	if f.Context = err; err != nil {
		return nil
	}
	dir, err := e.IdentityDir()
	if err != nil {
		return err
	}
	f.ReadOwners(dir, "")
	var certificate []byte
	err = e.With(ctx, func(ctx context.Context, c *client.Client) error {
		f.AskCluster(ctx, c)
		if f.Security != nil {
			f.Security.Issued = e.Access(c).Issued()
			f.Security.SigningKeys = findSigningKeys(e.App, "", c.Cluster())
		}
		if file.HasCredentials() {
			if leaf, _ := c.FetchCertificate(ctx); leaf != nil {
				certificate = leaf.Raw
			}
		}
		if errors.Is(ctx.Err(), context.Canceled) {
			return ctx.Err()
		}
		return f.Unreachable
	})
	if f.Unreachable = err; errors.Is(err, context.Canceled) {
		return err
	}
	if file.HasCredentials() {
		f.ReadCredentials(file.Path(), certificate)
		return nil
	}
	f.ReadCertificates(file.CAFile(), filepath.Join(dir, "client.crt")) // connecting may have renewed it
	return nil
}

// lookAtNode adds what the files of a node say. It follows the cluster, because root goes on as the node's user.
func (e *examination) lookAtNode(f *doctor.Facts) (err error) {
	if _, err := parse.SmallFile(e.config); err != nil {
		return fail.Usage("--config %s: %s", e.config, fail.FileReason(err))
	}
	h := &doctor.Host{Config: e.config}
	f.Host = h
	if h.Unit, err = doctor.ReadUnit(e.root, e.unit); err != nil {
		f.Unchecked["unit"] = err.Error()
	}
	// All but the start can be looked at without the root key, which may be a credential that only the unit has.
	c, err := nodeconfig.Read(e.config, os.Environ(), map[string]string{"root_key": "file:-", "old_root_key": ""})
	if h.Refusal = err; err != nil {
		return nil
	}
	o := c.Options()
	h.Node, h.Cluster, h.Zone, h.Settings = o.Node, fmt.Sprintf("%x", o.Cluster), o.Zone, o.Alike()
	h.Paths = c.StartPaths()
	f.ReadOwners(o.DataDir, h.Unit.Last("User"), e.config)
	for _, name := range c.PublicFiles() {
		f.ReadCertificates(c.Path(name))
	}
	if _, err := os.ReadDir(o.DataDir); errors.Is(err, fs.ErrPermission) {
		f.Unchecked[o.DataDir] = "the current user cannot read this directory; run the command as root"
		return nil
	}
	h.Stopped = !broker.InUse(o.DataDir)
	if err := e.rehearse(h); err != nil && needsUnit(err, h.Unit) {
		f.Unchecked["start"] = err.Error()
	} else if h.Refusal = err; err != nil && fail.Explain(err).Code != "config" {
		h.Advice = fail.Explain(err).Hint
	}
	return nil
}

// needsUnit reports whether a start may have failed only because it lacks what the unit gives the node.
func needsUnit(err error, u *doctor.Unit) bool {
	return strings.Contains(err.Error(), "$CREDENTIALS_DIRECTORY") ||
		fail.Explain(err).Code == "key_service" && u.Last("Environment")+u.Last("EnvironmentFile") != ""
}

func (e *examination) rehearse(h *doctor.Host) error {
	c, err := e.LoadNode(e.config, nil)
	if err != nil {
		return err
	}
	found, err := broker.Rehearse(c.Options())
	for _, late := range found.Late {
		h.Late = append(h.Late, c.Problem(late.Option, late.Reason))
	}
	return c.Place(err)
}
