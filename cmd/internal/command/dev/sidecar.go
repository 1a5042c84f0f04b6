package dev

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/shell"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/provision"
	"github.com/sealmq/sealmq/manage/tree"
	"github.com/sealmq/sealmq/sidecar"
	"github.com/sealmq/sealmq/sidecar/sqs"
	"github.com/sealmq/sealmq/sidecar/token"
)

// sidecarFlags are the flags of "sealmq dev" for its sidecar.
type sidecarFlags struct {
	wanted, portGiven bool
	port              int
	token             string // empty for a random one
}

// sidecarAddress returns the address of the sidecar, or "" if none is wanted.
func (d *dev) sidecarAddress() (string, error) {
	switch f := d.sidecar; {
	case !f.wanted && f.portGiven:
		return "", fail.Usage("--sidecar-port needs --sidecar")
	case !f.wanted && f.token != "":
		return "", fail.Usage("--sidecar-token needs --sidecar")
	case f.token != "" && token.IsMalformed(f.token):
		return "", fail.Usage("--sidecar-token must have %d to %d printable ASCII characters and no space",
			token.MinLength, token.MaxLength)
	case !f.wanted:
		return "", nil
	case f.port < 0 || f.port > 65535:
		return "", fail.Usage("--sidecar-port must be from 0 to 65535")
	case !f.portGiven && d.port == 0:
		return "127.0.0.1:0", nil
	}
	return "127.0.0.1:" + strconv.Itoa(d.sidecar.port), nil
}

// startSidecar starts a sidecar for the default identity, which has a mailbox of its name and all permissions.
func (d *dev) startSidecar(address, contextFile string) (*sidecar.Sidecar, *api.DevSidecar, error) {
	log, err := os.OpenFile(filepath.Join(d.dir, "sidecar.log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return nil, nil, err
	}
	d.logs = append(d.logs, log)
	name, tokenFile := devServices[0].Name, absolute(filepath.Join(d.dir, "sidecar.token"))
	if d.sidecar.token != "" {
		if err := durable.Replace(tokenFile, []byte(d.sidecar.token+"\n")); err != nil {
			return nil, nil, err
		}
	}
	urlTokenFile := absolute(filepath.Join(d.dir, "sidecar.url-token"))
	options := client.FromContext(contextFile).As(name)
	options.Passphrase = cli.AskPassphraseOnce()
	s, err := sidecar.Start(sidecar.Config{
		Client: options, IdentityFile: filepath.Join(tree.IdentityDir(d.dir, name), provision.IdentityFile),
		TokenFile: tokenFile, Listen: address, ListenFlag: "--sidecar-port", Timeout: d.Timeout,
		SQSURLTokenFile: urlTokenFile, OutageTimeout: sidecar.DefaultOutageTimeout,
		Log: cli.NewLogger(log, "json", new(slog.LevelVar)),
	})
	if err != nil {
		return nil, nil, err
	}
	return s, describeSidecar(s.URL(), name, tokenFile, urlTokenFile), nil
}

// describeSidecar returns commands that can be pasted. They read the token from its file, so that it is not printed.
func describeSidecar(url, name, tokenFile, urlTokenFile string) *api.DevSidecar {
	curl := fmt.Sprintf(`curl -H "Authorization: Bearer $(head -n1 %s)"`, shell.Quote(tokenFile))
	mailbox, queue := url+"/v1/mailboxes/"+name, url+"/000000000000/"+name
	return &api.DevSidecar{
		URL: url, Identity: name, TokenFile: tokenFile, Mailbox: name, QueueURL: queue,
		Export: fmt.Sprintf(`export AWS_ENDPOINT_URL_SQS="%s$(head -n1 %s)"`, sqs.EndpointFor(url, ""),
			shell.Quote(urlTokenFile)),
		Curl: []string{
			curl + " -H 'Content-Type: text/plain' -d hello " + mailbox + "/messages",
			curl + " -X POST " + mailbox + "/receive",
		},
		Boto3: []string{
			fmt.Sprintf(`import boto3; sqs = boto3.client("sqs", endpoint_url=%q, region_name="sealmq", `+
				`aws_access_key_id=%q, aws_secret_access_key=open(%q).readline().strip())`, url, name, tokenFile),
			fmt.Sprintf(`sqs.send_message(QueueUrl=%q, MessageBody="hello")`, queue),
			fmt.Sprintf(`print(sqs.receive_message(QueueUrl=%q)["Messages"][0]["Body"])`, queue),
		},
	}
}
