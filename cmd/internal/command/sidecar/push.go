package sidecar

import (
	"strings"

	"github.com/spf13/pflag"

	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/parse"
	"github.com/sealmq/sealmq/sidecar/push"
)

const pushHelp = `With --push, the sidecar posts each message of a mailbox to a webhook as JSON, signed as
Standard Webhooks specifies. A 2xx status acknowledges the message, and 429 and 503 postpone
it. Any other answer or a timeout is a failure: the message is retried after the mailbox's
backoff, and finally becomes a dead letter. While the webhook accepts no connections, or
different messages in a row get no answer, pushing pauses and no further message fails.`

// pushFlags are the flags of the webhooks.
type pushFlags struct {
	push.Config
	maxBody string
	set     *pflag.FlagSet
}

func (p *pushFlags) define(f *pflag.FlagSet) {
	p.set = f
	f.StringArrayVar(&p.Destinations, "push", nil,
		"post the messages of a mailbox or pattern to a webhook, given as `MAILBOX=URL`; can be repeated")
	f.StringVar(&p.SecretFile, "push-secret", "", "`FILE` with the secret that signs pushes; created if it is missing")
	f.StringArrayVar(&p.SecretFor, "push-secret-for", nil,
		"give one webhook a secret of its own, as `MAILBOX=FILE`; can be repeated")
	f.StringSliceVar(&p.Allow, "push-allow", nil,
		"allow https webhooks at the addresses in `CIDR`, besides loopback; can be repeated")
	f.StringVar(&p.CAFile, "push-ca", "",
		"PEM `FILE` with the certificate authorities of webhooks (default: the system's)")
	f.IntVar(&p.Concurrency, "push-concurrency", push.DefaultConcurrency,
		"up to `N` concurrent requests to each webhook")
	f.DurationVar(&p.Timeout, "push-timeout", push.DefaultTimeout, "how long a webhook may take to answer")
	f.StringVar(&p.maxBody, "push-max-body", "64MiB", "a message above this `SIZE` is not pushed, but dead-lettered")
	f.BoolVar(&p.Expired, "push-expired", false, "also push requeued messages that are too old for other receivers")
}

// config returns the configuration that the flags describe. Package push checks the rest.
func (p *pushFlags) config() (_ push.Config, err error) {
	if p.MaxBody, err = parse.Size(p.maxBody); err != nil {
		return p.Config, fail.Usage("--push-max-body: %v", err)
	}
	if p.Concurrency <= 0 || p.Timeout <= 0 || p.MaxBody <= 0 {
		return p.Config, fail.Usage("--push-concurrency, --push-timeout and --push-max-body must be above zero")
	}
	p.set.Visit(func(f *pflag.Flag) {
		if strings.HasPrefix(f.Name, "push-") && len(p.Destinations) == 0 {
			err = fail.Usage("--%s has no effect without --push MAILBOX=URL", f.Name)
		}
	})
	return p.Config, err
}
