// Package sidecar implements the command "sealmq sidecar".
package sidecar

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/internal/sys/ingress"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/parse"
	"github.com/sealmq/sealmq/sidecar"
	"github.com/sealmq/sealmq/sidecar/backend"
)

const help = `Lets an application in any language use SealMQ. The sidecar holds one service's identity,
and seals and opens that service's messages. On one port, it serves an HTTP API and the
API of Amazon SQS. It can also push messages to webhooks.

Messages travel between the application and the sidecar as plaintext, so run both on the
same host or in the same pod. Any address other than loopback requires TLS.

With a PROGRAM, the sidecar runs it, passes signals on to it, and ends with its exit code.
It listens on a free port, and gives the program private tokens in these variables:

  AWS_ENDPOINT_URL_SQS    for SQS clients; other AWS services are not affected
  SEALMQ_SIDECAR_URL      for the HTTP API
  SEALMQ_SIDECAR_TOKEN    its bearer token

The program does not inherit the variables with the service's credentials.

Without a PROGRAM, the sidecar needs a token from a file or a variable; see "sealmq help
environment". A missing file is created. The token of --token-file is the bearer token of
HTTP, and the secret access key of SQS, whose access key ID is the service's name. That of
--sqs-url-token-file goes into AWS_ENDPOINT_URL_SQS=http://127.0.0.1:7480/sqs-token/TOKEN.
After SIGTERM, this form hands out no more messages, but serves sends and acks for the
time in --grace. Ctrl-C stops it at once.

The sidecar starts even if the cluster is down. After an outage has lasted for the time in
--outage-timeout, requests fail at once. Without a PROGRAM, the default of that flag
shortens neither a --timeout that you give, nor a request's own timeout.`

const example = `  sealmq --context billing.creds sidecar -- celery --app tasks worker
  sealmq --context shop.creds sidecar --token-file shop.token
  curl -H "Authorization: Bearer $(cat shop.token)" --json '{"order":17}' \
    http://127.0.0.1:7480/v1/mailboxes/billing.orders/messages`

type command struct {
	*cli.App
	config     sidecar.Config
	memory     string
	privateDir string
	push       pushFlags

	purgeDead, emptyOnOutage bool // The configuration has their opposites, so that its zero value is the default.
}

// NewCommand returns the command "sealmq sidecar".
func NewCommand(a *cli.App) *cobra.Command {
	return (&command{App: a}).define()
}

// define returns the command with its flags.
func (s *command) define() *cobra.Command {
	c := &cobra.Command{
		Use: "sidecar [flags] [-- PROGRAM [ARG...]]", Short: "Serve HTTP, the SQS API and webhooks for one service",
		Long: help + "\n\n" + pushHelp, Example: example,
		Args: func(cmd *cobra.Command, args []string) error {
			if dash := cmd.ArgsLenAtDash(); len(args) > 0 && dash != 0 {
				return errors.New("put -- before the program, as in: sealmq sidecar -- celery worker")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			s.applyDefaults(cmd.Flags())
			if err := readTokenVariables(&s.config); err != nil {
				return err
			}
			if cmd.Flags().Changed("private") {
				return s.runPrivate(cmd, args)
			}
			if len(args) > 0 {
				return s.runProgram(cmd.Context(), cmd.Flags(), args)
			}
			return s.run(cmd.Context())
		},
	}
	flags, cfg := c.Flags(), &s.config
	flags.StringVar(&cfg.TokenFile, "token-file", "", "`FILE` with the application's token; created if it is missing")
	flags.StringVar(&cfg.DeployTokenFile, "deploy-token-file", "",
		"`FILE` with a token that can declare queues, but cannot send or receive; created if it is missing")
	flags.StringVar(&cfg.SQSURLTokenFile, "sqs-url-token-file", "",
		"`FILE` with a token for the SQS endpoint's URL, on loopback only; created if it is missing")
	flags.StringVar(&cfg.Listen, "listen", sidecar.DefaultListen, "`ADDRESS` of both APIs; port 0 picks a free port")
	flags.StringVar(&s.privateDir, "private", "",
		"for client packages: listen on a Unix socket in `DIR` until standard input ends")
	flags.StringVar(&cfg.TLSCert, "tls-cert", "", "serve HTTPS with the certificate chain in this PEM `FILE`")
	flags.StringVar(&cfg.TLSKey, "tls-key", "", "PEM `FILE` with the private key of --tls-cert")
	flags.Var(rangesFlag{&cfg.Ingress.Allow}, "allow", "accept connections only from these IP address `RANGES`")
	flags.Var(rangesFlag{&cfg.Ingress.Proxies}, "proxies",
		"address `RANGES` of load balancers that send a PROXY header")
	flags.Var(rangesFlag{&cfg.ProbeAllow}, "probe-allow",
		"accept connections to --probe-listen only from these `RANGES`")
	flags.StringVar(&cfg.ProbeListen, "probe-listen", "",
		"also serve /livez, /readyz and /metrics on this `ADDRESS`, without TLS or token")
	flags.StringVar(&cfg.SQSPrefix, "sqs-prefix", "", "put `PREFIX` before SQS queue names that have no dot")
	flags.StringArrayVar(&cfg.SQSMap, "sqs-map", nil,
		"give some SQS queues another prefix, as `NAME=PREFIX`; NAME may end in *; can be repeated")
	flags.BoolVar(&cfg.SQSAcceptDenyPolicies, "sqs-accept-deny-policies", false,
		"store SQS policies that deny something, although only grants are enforced")
	flags.StringArrayVar(&cfg.SQSOwners, "sqs-owner", nil,
		"SQS queues must belong to the service `NAME`; repeat it as PATTERN=NAME for exceptions")
	flags.BoolVar(&cfg.SQSGroupBatches, "sqs-group-batches", false,
		"return several messages of a FIFO group in one receive, as Amazon does")
	flags.BoolVar(&cfg.SQSKeepOpen, "sqs-keep-open", false,
		"give a deployment token's new queues keys-last=1y too; with =false, no queue gets it")
	flags.BoolVar(&cfg.SQSDeleteExpired, "sqs-delete-expired", false,
		"create queues with dead-keep=1m, so that expired messages do not stay readable")
	flags.BoolVar(&s.purgeDead, "sqs-purge-dead", true,
		"let PurgeQueue also delete the mailbox's dead letters, such as expired messages")
	flags.BoolVar(&cfg.SQSPlainURLs, "sqs-plain-urls", false,
		"leave the endpoint's token out of queue URLs, for clients that post to the endpoint")
	flags.BoolVar(&cfg.SQSInboxKeys, "sqs-inbox-keys", false,
		"add the attribute sqs:inbox-key for SQS receivers that ask for all attributes")
	flags.BoolVar(&s.emptyOnOutage, "sqs-empty-on-outage", true,
		"let an SQS long poll end empty in an outage; with =false, it fails")
	flags.StringVar(&s.memory, "memory", "128MiB", "`SIZE` of the memory for the bodies of running requests")
	flags.DurationVar(&cfg.Grace, "grace", sidecar.DefaultGrace,
		"how long to serve sends and acks after SIGTERM, or after the program has exited")
	flags.DurationVar(&cfg.OutageTimeout, "outage-timeout", sidecar.DefaultOutageTimeout,
		"fail requests at once after the cluster has been unreachable for this long; 0 for never")
	s.push.define(flags)
	return c
}

// applyDefaults sets the parts of the configuration that no single flag holds.
func (s *command) applyDefaults(flags *pflag.FlagSet) {
	cfg := &s.config
	cfg.SQSShortKeys = flags.Changed("sqs-keep-open") && !cfg.SQSKeepOpen
	cfg.SQSPurgeSparesDead = !s.purgeDead
	cfg.SQSFailOnOutage = !s.emptyOnOutage
	if hasProgram := flags.NArg() > 0; hasProgram || flags.Changed("outage-timeout") {
		return
	}
	cfg.OwnTimeoutsStay = true
	if flags.Changed("timeout") {
		cfg.OutageTimeout = 0
	}
}

// rangesFlag is a flag with address ranges, separated by commas. It can be repeated.
type rangesFlag struct{ ranges *ingress.Ranges }

func (f rangesFlag) Type() string { return "ranges" }

func (f rangesFlag) String() string { return f.ranges.String() }

func (f rangesFlag) Set(text string) error {
	if text == "" { // An unset shell variable must not open the port to everybody.
		return errors.New("name a range such as 10.2.0.0/16, or leave the flag out")
	}
	more, err := ingress.ParseRanges(text)
	*f.ranges = append(*f.ranges, more...)
	return err
}

// configure completes the configuration from the flags and the context.
func (s *command) configure() (err error) {
	cfg := &s.config
	if err := checkAnyToken(cfg); err != nil {
		return err
	}
	if cfg.ProbeAllow != nil && cfg.ProbeListen == "" {
		return fail.Usage("--probe-allow needs --probe-listen")
	}
	if cfg.OutageTimeout < 0 {
		return fail.Usage("--outage-timeout must not be negative")
	}
	if cfg.Grace < 0 {
		return fail.Usage("--grace must not be negative")
	}
	if cfg.Memory, err = parse.Size(s.memory); err != nil {
		return fail.Usage("--memory: %v", err)
	} else if cfg.Memory < backend.MinMemory {
		return fail.Usage("--memory must be at least %dMiB", backend.MinMemory>>20)
	}
	if cfg.Push, err = s.push.config(); err != nil {
		return err
	}
	if cfg.Client, err = s.ClientOptions(); err != nil {
		return err
	}
	cfg.Client.Passphrase = cli.AskPassphraseOnce()
	file, err := s.ServiceIdentityFile("a sidecar") // An operator's token would let an application delete any mailbox.
	if err != nil {
		return err
	}
	cfg.IdentityFile, cfg.Timeout, cfg.Log = file, s.Timeout, cli.NewLogger(s.Out.Stderr, "auto", s.LogLevel())
	s.warnOfMisplacedTokens()
	return nil
}

func (s *command) run(ctx context.Context) error {
	if err := s.configure(); err != nil {
		return err
	}
	hurry := make(chan struct{})
	s.config.Hurry = hurry
	running, err := sidecar.Start(s.config)
	if err != nil {
		return err
	}
	defer running.Close()
	ctx, stop := watchSignals(ctx, hurry)
	defer stop()
	if err := s.Out.Document(api.Sidecar{
		Kind: "Sidecar", URL: running.URL(), ProbeURL: running.ProbeURL(), Identity: running.Backend().Name(),
		TokenFile: s.config.TokenFile,
	}); err != nil {
		return err
	}
	return running.Run(ctx)
}

// watchSignals returns a context that the first signal cancels. It closes hurry unless that signal is SIGTERM, with
// which a supervisor stops the application and its sidecar together, and otherwise at the second signal.
func watchSignals(ctx context.Context, hurry chan<- struct{}) (_ context.Context, stop func()) {
	signals, ended := make(chan os.Signal, 2), make(chan struct{})
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM)
	if !signal.Ignored(syscall.SIGHUP) { // as under nohup
		signal.Notify(signals, syscall.SIGHUP)
	}
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		defer close(hurry)
		defer cancel()
		for first := true; ; first = false {
			select {
			case got := <-signals:
				if cancel(); !first || got != syscall.SIGTERM {
					return
				}
			case <-ended:
				return
			}
		}
	}()
	return ctx, func() {
		signal.Stop(signals)
		close(ended)
	}
}
