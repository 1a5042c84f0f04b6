// Package cli contains what all commands share: the global flags, the connection to the cluster, output, terminal
// prompts and shell completion.
package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/kubectl"
	"github.com/sealmq/sealmq/internal/advice"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/sys/process"
	"github.com/sealmq/sealmq/internal/sys/shell"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/nodeconfig"
	"github.com/sealmq/sealmq/manage/ops"
	"github.com/sealmq/sealmq/manage/tree"
)

// App is one invocation: its input and output, and the values of the global flags.
type App struct {
	// ClusterAddress, if a command sets it, is another address at which to look for a node of the cluster.
	ClusterAddress string

	Out   *Output
	Stdin io.Reader

	ContextPath string        // --context
	As          string        // --as
	Format      string        // -o
	Timeout     time.Duration // --timeout
	anyNodes    bool          // see AcceptAnyNodeVersion
	waits       bool          // --timeout was given: wait that long even if all nodes refuse connections
	Yes         bool          // --yes

	FormerKeys []string // --former-key

	Began bool // the command has started; earlier errors are usage errors

	OnEvent func(client.Event) // receives the client's events, such as non-fatal receive errors; may be nil

	Propagate func(context.Context, client.Headers) // adds headers to the messages of the client; may be nil

	command string // such as "mailbox ls", without any argument

	tunnel *kubectl.Tunnel // nil unless the nodes are reached through kubectl
}

// Begin validates the global flags. It runs before every command, after flags and arguments have been parsed.
func (a *App) Begin(cmd *cobra.Command) error {
	switch a.Format {
	case "table":
	case "json":
		a.Out.JSON = true
	default:
		return fail.Usage("-o %s: the formats are table and json", a.Format)
	}
	if a.Out.Quiet && a.Out.Verbose {
		return fail.Usage("--quiet and --verbose cannot be combined")
	}
	if a.Timeout <= 0 {
		return fail.Usage("--timeout must be above zero")
	}
	a.waits = cmd.Flags().Changed("timeout")
	if os.Getenv(kubectl.Variable) != "" {
		a.OpenTunnel(cmd)
	}
	_, a.command, _ = strings.Cut(cmd.CommandPath(), " ")
	a.Began = true
	return refuseSecrets(cmd)
}

// UntilSignal returns a context that is cancelled by SIGINT, SIGTERM or, unless it is ignored, SIGHUP.
func UntilSignal(ctx context.Context) (context.Context, context.CancelFunc) {
	if signal.Ignored(syscall.SIGHUP) { // as under nohup
		return signal.NotifyContext(ctx, syscall.SIGINT, syscall.SIGTERM)
	}
	return signal.NotifyContext(ctx, syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
}

// ContextFile returns the path of the context: --context, then [credentials.InVariable] if that variable is set, then
// $SEALMQ_CONTEXT, then [HomeContext].
func (a *App) ContextFile() (string, error) {
	path := a.ContextPath
	if path == "" && os.Getenv(credentials.Variable) != "" {
		return credentials.InVariable, nil
	}
	if path == "" {
		path = os.Getenv("SEALMQ_CONTEXT")
	}
	hint := "check the path in --context or $SEALMQ_CONTEXT. It names a service's credentials file, or the " +
		"context.toml of a cluster"
	if path == "" {
		var err error
		if path, err = HomeContext(); err != nil {
			return "", err
		}
		hint = "start a cluster with: sealmq dev\n" +
			"or name the context of another one with --context FILE or $SEALMQ_CONTEXT"
	}
	if err := credentials.CheckPath(path); err != nil {
		return "", fail.Usage("%v", err)
	}
	if credentials.MayBeSecret(path) {
		return "", &fail.Error{Exit: fail.ExitUsage, Code: "no_context", Hint: hint,
			Message: "no context: " + credentials.ErrHiddenPath.Error()}
	}
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return "", &fail.Error{
			Exit: fail.ExitUsage, Code: "no_context", Message: "no context: " + path + " does not exist", Hint: hint,
		}
	}
	return path, nil
}

// HomeContext returns the path of the context that is used when none is named.
func HomeContext() (string, error) {
	dir := os.Getenv("XDG_CONFIG_HOME")
	if !filepath.IsAbs(dir) { // the XDG specification has relative paths ignored
		home, err := os.UserHomeDir()
		if err != nil {
			return "", &fail.Error{Exit: fail.ExitUsage, Code: "no_context", Message: "no context: " + err.Error(),
				Hint: "name one with --context FILE or $SEALMQ_CONTEXT", Err: err}
		}
		dir = filepath.Join(home, ".config")
	}
	return filepath.Join(dir, "sealmq", "context.toml"), nil
}

// LinkHomeContext makes a context the one that commands use when none is named, unless there already is one. It
// replaces a link to a file that is gone, because that cluster is gone, too.
func LinkHomeContext(context string) (linked bool, err error) {
	link, err := HomeContext()
	if err != nil {
		return false, err
	}
	if target, err := os.Readlink(link); err == nil {
		if target == context {
			return true, nil
		}
		if _, err := os.Stat(link); !errors.Is(err, fs.ErrNotExist) {
			return false, nil
		}
		if err := os.Remove(link); err != nil {
			return false, err
		}
	} else if _, err := os.Lstat(link); err == nil {
		return false, nil
	}
	if err := os.MkdirAll(filepath.Dir(link), 0o700); err != nil {
		return false, err
	}
	if err := os.Symlink(context, link); err != nil {
		return false, err
	}
	return true, nil
}

// LoadContext reads the context file of this invocation.
func (a *App) LoadContext() (*client.Context, error) {
	path, err := a.ContextFile()
	if err != nil {
		return nil, err
	}
	c, err := client.LoadContext(path)
	if err != nil {
		e := &fail.Error{Exit: fail.ExitUsage, Code: "context", Message: err.Error(), Err: err}
		if info, err := os.Stat(path); err == nil && info.IsDir() {
			e.Hint = "a context is a file, not a directory. Try: --context " +
				shell.Quote(filepath.Join(path, "context.toml"))
		}
		return nil, e
	}
	return c, nil
}

// IdentityDir returns the directory of the identity that this invocation acts as.
func (a *App) IdentityDir() (string, error) {
	c, err := a.LoadContext()
	if err != nil {
		return "", err
	}
	if c.HasCredentials() {
		return c.IdentityDir(""), CheckHolder(c.Path(), a.As)
	}
	if a.As != "" && (a.As != filepath.Base(a.As) || a.As[0] == '.') {
		return "", &fail.Error{
			Exit: fail.ExitUsage, Code: "usage",
			Hint:    "pass a credentials file with --context FILE, or a name that sealmq id ls lists",
			Message: fmt.Sprintf("--as %q: not the name of an identity", a.As),
		}
	}
	dir := c.IdentityDir(a.As)
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		return "", fail.NotFound("--as selects only the identities that sealmq id ls lists. For another service, pass "+
			"its credentials file: sealmq "+advice.ServiceFlag+" ...",
			"no identity %q in %s%s", filepath.Base(dir), filepath.Dir(dir),
			fail.DidYouMean(fail.Nearest(filepath.Base(dir), a.identityNames())))
	}
	return dir, nil
}

// checkTrustFile explains how to get the file that the context trusts, if that is missing.
func (a *App) checkTrustFile() error {
	c, err := a.LoadContext()
	if err != nil {
		return err
	}
	if _, err := os.Stat(c.CAFile()); c.HasCredentials() || !errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	hint := "the file is public: copy ca/client.crt from the machine that has the CAs to " + c.CAFile()
	if filepath.Base(filepath.Dir(c.CAFile())) == "ca" {
		hint = "to work without ca/, copy the public file ca/client.crt to client-ca.crt beside " + c.Path()
	}
	return &fail.Error{
		Exit: fail.ExitUsage, Code: "context", Hint: hint,
		Message: "the context trusts " + c.CAFile() + ", which does not exist",
	}
}

// ClientOptions returns the options of a client with the context and identity of this invocation.
func (a *App) ClientOptions() (o client.Options, err error) {
	path, err := a.ContextFile()
	if err != nil {
		return o, err
	}
	if _, err := a.IdentityDir(); err != nil {
		return o, err
	}
	if err := a.checkTrustFile(); err != nil {
		return o, err
	}
	o = client.FromContext(path).As(a.As)
	o.Address, o.AnyNodeVersion = a.ClusterAddress, a.anyNodes
	o.Name = "sealmq/" + api.BuildVersion().Version + " (" + a.command + ")"
	o.Passphrase, o.FormerKeyFiles = AskPassphrase(), a.FormerKeys
	return o, nil
}

// AcceptAnyNodeVersion lets a command that inspects or upgrades a cluster connect to nodes that are too old for mail.
func (a *App) AcceptAnyNodeVersion() { a.anyNodes = true }

// ClientOptionsWithEvents is [App.ClientOptions] for a client that reports to the terminal, as that of [App.Connect]
// does.
func (a *App) ClientOptionsWithEvents() (client.Options, error) {
	o, err := a.ClientOptions()
	if err != nil {
		return o, err
	}
	o.SessionFor = 2 * time.Minute // each invocation that sends opens a session, which the cluster keeps for that long
	if a.Out.Verbose {
		var level slog.LevelVar
		level.Set(slog.LevelDebug)
		o.Logger = NewLogger(a.Out.Stderr, "auto", &level)
	}
	refused := refusedFor
	if a.waits {
		refused = a.Timeout
	}
	o.GiveUpRefused, o.OnEvent = max(refused, 1), a.sayEvent
	o.Propagate = a.Propagate
	return o, nil
}

// Connect returns a client for the context and identity of this invocation. The caller closes it.
func (a *App) Connect(ctx context.Context) (*client.Client, error) {
	o, err := a.ClientOptionsWithEvents()
	if err != nil {
		return nil, err
	}
	ctx, cancel := a.Request(ctx)
	defer cancel()
	c, err := client.Connect(ctx, o)
	if err != nil {
		return nil, a.adviseFirstStart(err)
	}
	a.voidStartPermit()
	if until, soon := c.CertificateEnds(); soon {
		a.Out.Say("the certificate of %s expires on %s: run sealmq renew on the machine that has the CAs",
			c.Principal(), until.UTC().Format(time.DateOnly))
	}
	return c, nil
}

// refusedFor is how long a command tries while every node refuses the connection: somebody who forgot to start the
// cluster should not have to wait for the whole of --timeout.
const refusedFor = 2500 * time.Millisecond

// Request returns a context for one request, which expires after --timeout.
func (a *App) Request(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, a.Timeout)
}

// WithClient connects, calls do with a context that a signal cancels, and closes the client.
func (a *App) WithClient(ctx context.Context, do func(context.Context, *client.Client) error) error {
	ctx, stop := UntilSignal(ctx)
	defer stop()
	defer a.Out.interruptWrites(ctx)()
	c, err := a.Connect(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	return do(ctx, c)
}

// With is [App.WithClient] for a single request. The context of do also expires after --timeout.
func (a *App) With(ctx context.Context, do func(context.Context, *client.Client) error) error {
	return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
		ctx, cancel := a.Request(ctx)
		defer cancel()
		return do(ctx, c)
	})
}

// Run returns the RunE of a command that calls do through [App.With], with the command's arguments.
func (a *App) Run(do func(context.Context, *client.Client, []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		return a.With(cmd.Context(), func(ctx context.Context, c *client.Client) error { return do(ctx, c, args) })
	}
}

// sayEvent tells of the events that a person has to know about.
func (a *App) sayEvent(e client.Event) {
	switch e.Kind {
	case client.EventRestored:
		a.Out.Say("%s", describeRestore(e.Restore))
	case client.EventWarning:
		if e.Mailbox == "" {
			a.Out.Say("warning: %v", e.Err)
		} else {
			a.Out.Say("warning: %s: %v", e.Mailbox, e.Err)
		}
	case client.EventNewKey:
		a.Out.Say("%s has a new key, signed by its previous key or its organisation: %s", e.Name, e.Fingerprint)
	case client.EventNewOwner:
		a.Out.Line(fmt.Sprintf("warning: %s: the owner has changed from %s to %s, which has a newer title, and can "+
			"read what is sent from now on", e.Mailbox, e.FormerName, e.Name))
	}
	if a.OnEvent != nil {
		a.OnEvent(e)
	}
}

// describeRestore says what a restore has done to the messages.
func describeRestore(r client.Restore) string {
	point := "that backup"
	if !r.RecoveryPoint.IsZero() {
		point = "its recovery point, " + r.RecoveryPoint.Format(time.RFC3339) + ","
	}
	return "the cluster was restored from a backup at " + r.At.Format(time.RFC3339) + ": messages sent after " + point +
		" may be lost, and messages acknowledged after it may be redelivered"
}

// Env returns the environment for an operation that reports to this invocation's output.
func (a *App) Env() ops.Env { return ops.Env{Timeout: a.Timeout, Say: a.Out.Say, Step: a.Out.Step} }

// CADir returns the CA directory: named if it is not empty, otherwise the directory next to the context.
func (a *App) CADir(named string) (string, error) {
	if named != "" {
		return named, nil
	}
	c, err := a.LoadContext()
	if err != nil {
		return "", fail.WithHint(err, "or specify the CA directory with --ca DIR")
	}
	return tree.CABeside(c.CAFile()), nil
}

// LoadNode is [nodeconfig.Load] for a command that opens the node's data. If the process runs as root, it first
// switches to the user that owns the data. The command then has the node's permissions, and creates no file that the
// node cannot open.
func (a *App) LoadNode(file string, flags map[string]string) (*nodeconfig.Config, error) {
	c, err := nodeconfig.Read(file, os.Environ(), flags)
	if err != nil {
		return nil, err
	}
	if os.Geteuid() != 0 {
		return c.Verified()
	}
	if uid, gid := c.Owner(); uid != 0 {
		if err := nodeconfig.ShareCredentials(uid, gid); err != nil {
			return nil, err
		}
		name, err := process.Become(uid, gid)
		if err != nil {
			return nil, fail.WithHint(fmt.Errorf("the node's files belong to the user %s: %w", name, err),
				"run this command as that user")
		}
		a.Out.Say("acting as the user %s, who owns the node's files", name)
	}
	return c.Verified()
}

// Poll connects, and repeats a request until it is done or fails.
func (a *App) Poll(ctx context.Context, do func(context.Context, *client.Client) (done bool, err error)) error {
	return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
		for {
			request, cancel := a.Request(ctx)
			done, err := do(request, c)
			if cancel(); done || err != nil {
				return err
			}
			select {
			case <-ctx.Done():
				return fail.WithHint(ctx.Err(), "the operation continues on the nodes")
			case <-time.After(pollEvery):
			}
		}
	})
}

// pollEvery is how often a command that waits asks again.
const pollEvery = 500 * time.Millisecond

// FormerKeyFlag adds --former-key to a command that opens messages sealed before a rekey.
func (a *App) FormerKeyFlag(c *cobra.Command) {
	c.Flags().StringArrayVar(&a.FormerKeys, "former-key", nil,
		"`FILE` with a former key of the identity, if the key is not in the identity's directory")
}
