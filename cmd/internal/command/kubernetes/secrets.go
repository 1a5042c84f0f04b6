package kubernetes

import (
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/cmd/internal/kubectl"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/kube"
)

const secretsHelp = `Creates or updates the Secrets of the Helm chart from the directory that "sealmq init"
created. Run it on the machine that has the CAs, whose keys stay there. It does not need
the nodes to be running. Run it again after "renew", "node add" and "node rm".

  sealmq-root-keys, sealmq-bundles   from nodes/
  sealmq-monitor                     from id/prometheus, which it creates
  sealmq-node-store                  from node.env, if that exists
  sealmq-prune-store                 from prune.env, if that exists
  sealmq-verify-store                from verify.env, if that exists
  sealmq-verify-identity             then also from id/verify, a new unattended verifier
  sealmq-web, sealmq-web-tls         from web/, if "sealmq issuer new" has written that

It never replaces or removes a root key or a web.key, and refuses a namespace that has
another cluster. With --out, it only writes a manifest, and cannot check either. Encrypt
that file before you commit it. The same directory always gives the same manifest.`

func newSecrets(a *cli.App) *cobra.Command {
	var ca, out string
	c := &cobra.Command{
		Use: "secrets", Short: "Create or update the Secrets of the chart", Long: secretsHelp, Args: cobra.NoArgs,
	}
	c.Flags().StringVar(&ca, "ca", "", "`DIR` with the CAs (default: beside the context)")
	c.Flags().StringVar(&out, "out", "", "write the Secrets to a new `FILE`, or - for stdout, instead of Kubernetes")
	c.RunE = func(cmd *cobra.Command, _ []string) (err error) {
		if cmd.Flags().Changed("out") && out == "" {
			return fail.Usage("--out is empty")
		}
		if ca, err = a.CADir(ca); err != nil {
			return err
		}
		t, err := openTree(filepath.Clean(ca))
		if err != nil {
			return err
		}
		secrets, err := t.collectSecrets()
		if err != nil {
			return err
		}
		for _, warning := range t.listWarnings() {
			a.Out.Line("warning: " + warning)
		}
		if out == "-" {
			return printManifest(a, secrets)
		}
		written := []string{out}
		if out != "" {
			err = writeManifest(out, secrets)
		} else {
			store := secretStore{kubectl.Namespace{Name: t.namespace, Timeout: a.Timeout}, a.Out.Say, a.Yes}
			written, err = store.updateSecrets(cmd.Context(), secrets)
		}
		if err != nil {
			return err
		}
		return a.Out.Document(api.FilesOf(written...))
	}
	return c
}

func marshalSecrets(secrets []kube.Secret) (manifest []byte, err error) {
	for _, s := range secrets {
		if err := checkRootKeys(s); err != nil {
			return nil, err
		}
		document, err := s.Marshal()
		if err != nil {
			return nil, err
		}
		manifest = append(manifest, document...)
	}
	return manifest, nil
}

func printManifest(a *cli.App, secrets []kube.Secret) error {
	if a.Out.StdoutTerminal {
		return fail.Usage("--out - writes private keys, so it needs a pipe or a file")
	}
	manifest, err := marshalSecrets(secrets)
	if err == nil {
		_, err = a.Out.Stdout.Write(manifest)
	}
	return err
}

func writeManifest(path string, secrets []kube.Secret) error {
	if exists(path) {
		return fail.Exists(path+" already exists",
			"it may contain keys: move it aside, name another file, or use --out -")
	}
	manifest, err := marshalSecrets(secrets)
	if err != nil {
		return err
	}
	if err := durable.Replace(path, manifest); err != nil {
		return fail.Usage("--out %s: %s", path, fail.FileReason(err))
	}
	return nil
}
