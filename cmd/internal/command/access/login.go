package access

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/internal/login"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/provision"
)

const loginHelp = `Gives this command line the access of your account for eight hours. The command prints
a link. Open it in a browser on any device, sign in, and type the code that the page
shows into the terminal. The private key never leaves this machine.

The files are written to ~/.config/sealmq/logins/HOST/. They become the default context
only if there is none. Without a URL, the command signs in again where the present
context came from.`

// NewLoginCommand returns the command "sealmq login".
func NewLoginCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "login [URL]", Short: "Sign in at a sealmq-web, for eight hours", Long: loginHelp,
		Example: "  sealmq login https://mq.example.com", Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			site, err := loginSite(a, args)
			if err != nil {
				return err
			}
			return logIn(cmd.Context(), a, site)
		},
	}
}

func loginSite(a *cli.App, args []string) (*url.URL, error) {
	var text string
	switch {
	case a.As != "":
		return nil, fail.Usage("--as cannot be combined with login: the browser decides who signs in")
	case len(args) == 1 && a.ContextPath != "":
		return nil, fail.Usage("--context cannot be combined with a URL: login writes a context of its own")
	case len(args) == 1:
		text = args[0]
	default:
		present, _ := a.ContextFile()
		if text = provision.LoginURL(present); text == "" {
			return nil, fail.Usage("missing URL: where you open the console, such as https://mq.example.com")
		}
	}
	site, err := login.ParseURL(text)
	if err != nil {
		return nil, fail.Usage("the URL %v", err)
	}
	return site, nil
}

func logIn(ctx context.Context, a *cli.App, site *url.URL) error {
	home, err := cli.HomeContext()
	if err != nil {
		return err
	}
	dir := provision.LoginDir(filepath.Dir(home), site)
	if err := provision.CheckLoginDir(dir); err != nil {
		return err
	}
	publicKey, keyPEM, err := login.NewKey()
	if err != nil {
		return err
	}
	grant, err := askForGrant(ctx, a, site, publicKey)
	if err != nil {
		return err
	}
	d := api.Login{Kind: "Login", Principal: personPrefix + grant.Name, Role: grant.Role, Until: api.Time(grant.Until)}
	if d.Context, err = provision.SaveLogin(dir, site, grant, keyPEM); err != nil {
		return err
	}
	if _, err := cli.LinkHomeContext(d.Context); err != nil {
		a.Out.Say("cannot make this context the default: %v", err)
	}
	used, _ := os.Stat(cmp.Or(os.Getenv("SEALMQ_CONTEXT"), home))
	written, _ := os.Stat(d.Context)
	d.Default = os.SameFile(used, written) && a.CredentialsFile() == ""
	return a.Out.Document(d)
}

// askForGrant prints the link, and reads codes until one is accepted or three were wrong.
func askForGrant(ctx context.Context, a *cli.App, site *url.URL, publicKey []byte) (*login.Grant, error) {
	fmt.Fprintf(a.Out.Stderr, "Open this link in a browser, and sign in:\n\n  %s\n\n", login.Link(site, publicKey))
	lines, problem := bufio.NewScanner(a.Stdin), fail.Usage("no code was entered")
	for range 3 {
		fmt.Fprint(a.Out.Stderr, "Code from the browser: ")
		if !lines.Scan() {
			fmt.Fprintln(a.Out.Stderr)
			break
		}
		code, ok := login.ParseCode(lines.Text())
		if !ok {
			fmt.Fprintln(a.Out.Stderr, "A code has three groups of four letters and digits.")
			continue
		}
		request, cancel := a.Request(ctx)
		grant, err := login.Exchange(request, site, code, publicKey)
		cancel()
		refusal, answered := errors.AsType[*login.Refusal](err)
		switch {
		case err == nil:
			return grant, nil
		case !answered:
			return nil, &fail.Error{Exit: fail.ExitUnreachable, Code: "unreachable", Message: err.Error(), Err: err,
				Hint: "check the URL. If a private CA has signed its certificate, name that CA in $SSL_CERT_FILE"}
		case refusal.Status != http.StatusForbidden:
			return nil, &fail.Error{Exit: fail.ExitUnreachable, Code: "unavailable", Message: err.Error(),
				Hint: refusal.Hint}
		}
		problem = &fail.Error{Exit: fail.ExitDenied, Code: "unauthenticated", Message: err.Error(), Hint: refusal.Hint}
		a.Out.Say("%v", err)
	}
	if err := lines.Err(); err != nil {
		return nil, fail.Usage("the code cannot be read: %v", err)
	}
	return nil, problem
}
