package main

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/human"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/nodeconfig"
	"github.com/sealmq/sealmq/wire"
)

// topics returns the pages of help that belong to no command.
func topics() []*cobra.Command {
	return []*cobra.Command{
		{Use: "exit-codes", Short: "Exit codes and when to retry", Long: exitCodesHelp()},
		{Use: "limits", Short: "Limits on sizes, counts and durations", Long: limitsHelp()},
		{Use: "configuration", Short: "Node configuration settings", Long: configurationHelp()},
		{Use: "environment", Short: "Environment variables", Long: environmentHelp()},
	}
}

// variables are the environment variables that commands read.
var variables = [][]string{
	{"SEALMQ_CONTEXT", "the context file, if --context is not given"},
	{"SEALMQ_CREDENTIALS", "the text of a credentials file; it takes precedence over SEALMQ_CONTEXT"},
	{"SEALMQ_SIGNER", "the program that signs with CA and organisation keys in an HSM or KMS"},
	{"SEALMQ_PASSPHRASE_FILE", "the file that contains the identity's passphrase, if it has one"},
	{"SEALMQ_INSTANCE", "what sealmq connection ls shows for this process (default: the host's name)"},
	{"SEALMQ_DATABASE", "the address of PostgreSQL for sealmq outbox, if --database is not given"},
	{"SEALMQ_OUTBOX_WRAPPER", "the command that the hints of sealmq outbox name; Django's sealmq_outbox sets it"},
	{"SEALMQ_KUBECTL", "a kubectl command line; if set, nodes in Kubernetes are reached through it"},
	{"SEALMQ_SIDECAR_TOKEN", "a sidecar's token, without --token-file; a sidecar sets it for its program"},
	{"SEALMQ_SIDECAR_SQS_URL_TOKEN", "the same for --sqs-url-token-file, but never set for a program"},
	{"SEALMQ_SIDECAR_DEPLOY_TOKEN", "the same for --deploy-token-file"},
	{"SEALMQ_SIDECAR_URL", "set by sealmq sidecar for its program: the URL of the HTTP API"},
	{"SEALMQ_SECTION_KEY", "a node setting, such as SEALMQ_CLIENT_LISTEN for client.listen"},
	{"SEALMQ_MESSAGE_*", "set by sealmq work for its program: the message's ID, sender and other metadata"},
	{"SEALMQ_HEADER_*", "set by sealmq work for its program: the message's headers"},
	{"TRACEPARENT", "the trace that sealmq send continues; set by sealmq work for its program"},
	{"TRACESTATE", "the vendor data that goes with TRACEPARENT"},
	{"CREDENTIALS_DIRECTORY", "the directory in which cred:NAME is looked up; set by systemd"},
	{"XDG_CONFIG_HOME", "the directory that contains sealmq/context.toml (default ~/.config)"},
}

func environmentHelp() string {
	return api.Columns(append([][]string{{"VARIABLE", "MEANING"}}, variables...))
}

func limitsHelp() string {
	span := func(d time.Duration) string { return human.Span(int64(d.Seconds())) }
	return api.Columns([][]string{
		{"WHAT", "LIMIT", "CHANGE IT WITH"},
		{"message body", "1 MiB", "mailbox set opens=large: up to max-bytes"},
		{"message headers", "1 KiB in total", ""},
		{"message TTL (retention)", span(envelope.UsualLife) + "; up to 400 days", "mailbox set ttl=, send --ttl"},
		{"acknowledged messages", "not kept; up to 400 days", "mailbox set keep="},
		{"retained messages", "disk space", "mailbox set keep-messages= keep-bytes="},
		{"ordering key", fmt.Sprint(wire.OrderKeyBytes, " bytes"), ""},
		{"receipt for a full mailbox", "waits 3 days", ""},
		{"delay of a new message", "less than its TTL", ""},
		{"delay after a nack", span(client.MaxDelay), ""},
		{"lease", "30 s; up to " + span(client.MaxLease), "mailbox set lease=, recv --lease"},
		{"failures before dead-lettering", "20", "mailbox set failures="},
		{"dead-letter retention", "up to 14 days", "mailbox set dead-keep="},
		{"deduplication window", "10 min; up to 7 days", "mailbox set dedup-window="},
		{"messages in a mailbox", "disk space", "mailbox set max-messages= max-bytes="},
		{"send rate", "none", "grant add --rate --bytes"},
		{"time without receiving", "23 days; then sends may fail", "recv, which renews the keys"},
		{"mailbox name", fmt.Sprint(wire.NameBytes, " bytes"), ""},
		{"identity name", fmt.Sprint(wire.NodeBytes, " bytes"), ""},
		{"certificate lifetime", span(pki.LeafLifetime), "renew"},
	}) + `

"sealmq mailbox show NAME" prints the settings of one mailbox. "sealmq help configuration"
lists the limits of a node. For all limits and defaults, see docs/reference/limits.md.`
}

func exitCodesHelp() string {
	rows := [][]string{{"CODE", "MEANING", "TRY AGAIN"}}
	for _, c := range fail.ExitCodes {
		rows = append(rows, []string{fmt.Sprint(c.Code), c.Meaning, c.Again})
	}
	return api.Columns(rows) + "\n" + questionsHelp
}

const questionsHelp = `A command asks for a confirmation only if standard input and standard error are both
terminals. Otherwise it acts as in a script: where it needs --yes or --confirm, it exits
with 2. A passphrase is read from the controlling terminal, whatever is redirected.`

const configurationIntro = `A node reads its settings from a TOML file, which "sealmq init" creates. A name such as
client.listen means the key "listen" in the section [client]. Relative paths are resolved
from the directory of the file. Unknown keys are errors.

"sealmq server" also accepts each setting as a flag (--client-listen) and as an
environment variable (SEALMQ_CLIENT_LISTEN). A flag overrides a variable, and a variable
overrides the file.`

func configurationHelp() string {
	rows := [][]string{{"KEY", "DEFAULT", "MEANING"}}
	for _, k := range nodeconfig.Keys {
		rows = append(rows, []string{k.Name, k.Default, k.Help})
	}
	return configurationIntro + "\n\n" + api.Columns(rows)
}
