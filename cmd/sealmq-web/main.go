// Command sealmq-web serves SealMQ's console to a team. People sign in with a passkey, with a password and a one-time
// code, or through an OpenID Connect provider. It is a program of its own, so that the libraries which face strangers
// stay out of the processes that hold root keys and identities.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"unicode"

	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/sys/process"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/web"
)

const help = `sealmq-web serves SealMQ's console to people who sign in.

Usage:
  sealmq-web --config FILE    run until SIGINT or SIGTERM
  sealmq-web --version        print the version of this program

To create the configuration, run this where the cluster's CAs are:
  sealmq issuer new web --people --out web/ --url https://mq.example.com

The exit code is 2 if the configuration is invalid or the cluster does not accept it.
`

func main() {
	process.CrashWithSignal() // exit code 2 would keep the service from being started again
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	code := run(ctx, os.Args[1:], os.Stdout, os.Stderr)
	stop()
	os.Exit(code)
}

// run runs one command line and returns its exit code.
func run(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	flags := flag.NewFlagSet("sealmq-web", flag.ContinueOnError)
	flags.SetOutput(io.Discard)
	config, version := flags.String("config", "", ""), flags.Bool("version", false, "")
	switch err := flags.Parse(args); {
	case slices.ContainsFunc(args, credentials.IsSecret), credentials.MayBeSecret(*config):
		fmt.Fprintln(stderr, "sealmq-web: got what looks like a secret. Pass the path of web.toml with --config")
		return fail.ExitUsage
	case errors.Is(err, flag.ErrHelp):
		fmt.Fprint(stdout, help)
		return fail.ExitOK
	case err != nil:
		fmt.Fprintf(stderr, "sealmq-web: %v\n\n%s", err, help)
		return fail.ExitUsage
	case flags.NArg() > 0, *config == "" && !*version:
		fmt.Fprint(stderr, help)
		return fail.ExitUsage
	case *version:
		v := api.BuildVersion()
		fmt.Fprintf(stdout, "sealmq-web %s (commit %s, %s, protocol %d)\n", v.Version, v.Commit, v.Go, v.Protocol)
		return fail.ExitOK
	}
	err := serve(ctx, *config, stdout, slog.New(slog.NewJSONHandler(stderr, nil)))
	if err == nil {
		return fail.ExitOK
	}
	fmt.Fprintf(stderr, "sealmq-web: %s\n", strings.Map(hideControl, err.Error()))
	if errors.As(err, new(web.ConfigError)) {
		return fail.ExitUsage
	}
	return fail.ExitFailure
}

// hideControl keeps an error on one line, whatever the values that it quotes contain.
func hideControl(r rune) rune {
	if unicode.IsControl(r) {
		return unicode.ReplacementChar
	}
	return r
}

func serve(ctx context.Context, file string, stdout io.Writer, log *slog.Logger) error {
	config, err := web.LoadConfig(file)
	if err != nil {
		return err
	}
	server, err := web.New(config, web.Options{Log: log, Software: "sealmq-web/" + api.BuildVersion().Version})
	if err != nil {
		return err
	}
	listener, err := net.Listen("tcp", config.Listen)
	if err != nil {
		server.Close()
		return fmt.Errorf("%w. Change the setting listen in %s", err, file)
	}
	return server.Serve(ctx, listener, func() { fmt.Fprintf(stdout, "sealmq-web is ready at %s\n", config.URL) })
}
