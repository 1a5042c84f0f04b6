package outbox

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/internal/sys/network"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/outbox"
)

const relayHelp = `Sends the rows of the outbox as the service of the context, until it gets a signal. Run two
or more replicas: one works, and another takes over when its lease ends. The relay waits
out outages of the database and of the cluster, and works through PgBouncer. It exits if the
database refuses its login.

Sent rows stay in the database for the time in --keep, encrypted to the service's own key.
After a restore of the cluster, the relay repeats those that the backup may lack. So --keep
must exceed the age of the oldest backup that you would restore. After a change of the
service, pass --former-credentials once, and the relay takes the kept rows over.`

// probeTimeout limits a request to the probes or the metrics.
const probeTimeout = 15 * time.Second

func (o *command) newRelay() *cobra.Command {
	var config outbox.Config
	var probeAddress string
	c := &cobra.Command{
		Use: "relay", Short: "Deliver the rows of the outbox", Long: relayHelp,
		Example: `  sealmq --context shop.creds outbox relay --probe-listen 127.0.0.1:7482`,
		RunE: o.withDatabase(func(ctx context.Context, db *outbox.Database) error {
			return o.runRelay(ctx, db, config, probeAddress)
		}),
	}
	flags := c.Flags()
	flags.DurationVar(&config.Keep, "keep", outbox.DefaultKeep, "how long sent rows are kept for a restore")
	flags.Lookup("keep").DefValue = "7d"
	flags.DurationVar(&config.Lease, "lease", outbox.DefaultLease, "how long a dead replica keeps the others waiting")
	flags.DurationVar(&config.Poll, "poll", 0,
		"pause for this long between two searches, instead of waiting for new rows in the database")
	flags.StringArrayVar(&config.Owners, "owner", nil,
		"let the copies for the identity `NAME` wait for its title beyond --keep, unencrypted (repeatable)")
	flags.BoolVar(&config.RequireAll, "require-all", false,
		"let a whole topic wait for a subscriber without a title")
	flags.StringArrayVar(&config.FormerCredentials, "former-credentials", nil,
		"also open the kept rows of the credentials in this `FILE` (repeatable)")
	flags.StringVar(&probeAddress, "probe-listen", "",
		"serve /livez, /readyz and /metrics on this `ADDRESS` without TLS")
	flags.BoolVar(&config.IsEmbedded, "embedded", false,
		"obey the stored flags of a separate relay, yield the lease to it, and stop when standard input closes")
	for _, stored := range []string{"keep", "lease", "poll", "owner", "require-all"} {
		c.MarkFlagsMutuallyExclusive("embedded", stored)
	}
	return c
}

func checkConfig(config outbox.Config) error {
	switch {
	case config.Keep < outbox.MinKeep:
		return fail.Usage("--keep must be at least %.0fm", outbox.MinKeep.Minutes())
	case config.Lease < outbox.MinLease || config.Lease > outbox.MaxLease:
		return fail.Usage("--lease must be between 1s and 1h")
	case config.Poll != 0 && config.Poll < time.Millisecond:
		return fail.Usage("--poll must be at least 1ms")
	}
	for _, path := range config.FormerCredentials {
		if _, _, _, err := client.PublicIdentity(path); err != nil {
			return fail.WithHint(fail.Usage("--former-credentials: %v", err),
				"name the credentials file of the former service, or its identity.key")
		}
	}
	return nil
}

func (o *command) runRelay(ctx context.Context, db *outbox.Database, config outbox.Config, probeAddress string) error {
	if err := checkConfig(config); err != nil {
		return err
	}
	if config.IsEmbedded {
		var stop context.CancelFunc
		ctx, stop = context.WithCancel(ctx)
		defer stop()
		go func() {
			io.Copy(io.Discard, o.Stdin)
			stop()
		}()
	}
	config.Log = slog.New(hintHandler{cli.NewLogger(o.Out.Stderr, "auto", o.LogLevel()).Handler(), o.completeHints})
	c, err := o.connectLazily(ctx, config.Log)
	if err != nil {
		return err
	}
	defer c.CloseContext(ctx) // After a signal, the rows that are not confirmed stay in the outbox.
	relay := outbox.NewRelay(db, c, config)
	if probeAddress != "" {
		listener, err := network.Listen(probeAddress)
		if err != nil {
			return fail.Usage("--probe-listen: %v", err)
		}
		server := &http.Server{
			Handler: relay.Handler(), ReadTimeout: probeTimeout, WriteTimeout: probeTimeout, MaxHeaderBytes: 8 << 10,
		}
		defer server.Close()
		go server.Serve(listener)
		config.Log.Info("serving probes and metrics", "address", listener.Addr().String())
	}
	return relay.Run(ctx)
}

// connectLazily returns the client of the context's service, without waiting for a node.
func (o *command) connectLazily(ctx context.Context, log *slog.Logger) (*client.Client, error) {
	options, err := o.ClientOptions()
	if err != nil {
		return nil, err
	}
	if _, err := o.ServiceIdentityFile("an outbox"); err != nil {
		return nil, err
	}
	options.Lazy, options.Logger, options.Passphrase = true, log, cli.AskPassphraseOnce()
	return client.Connect(ctx, options)
}
