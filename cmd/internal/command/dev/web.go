package dev

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/internal/sys/network"
	"github.com/sealmq/sealmq/internal/sys/textfile"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/provision"
	"github.com/sealmq/sealmq/manage/tree"
)

const (
	defaultWebPort = 7495
	webProgram     = "sealmq-web"
	webReady       = webProgram + " is ready at "
	webAccount     = "you"
)

// devWeb is the sealmq-web of "sealmq dev --web". It is a child process, because it is another program.
type devWeb struct {
	wanted, portGiven bool
	port              int

	program, dir string
}

// prepare checks the flags and finds the program, before anything is created in the cluster's directory.
func (w *devWeb) prepare(clusterDir string, freePorts bool) (err error) {
	switch {
	case !w.wanted && w.portGiven:
		return fail.Usage("--web-port needs --web")
	case !w.wanted:
		return nil
	case w.port < 0 || w.port > 65535:
		return fail.Usage("--web-port must be from 0 to 65535")
	case !w.portGiven && freePorts:
		w.port = 0
	}
	w.dir = filepath.Join(clusterDir, "web")
	config, err := textfile.ReadFile(w.configFile(), textfile.MaxBytes)
	if err == nil && w.portGiven && w.port != 0 && !strings.Contains(string(config), ":"+strconv.Itoa(w.port)+`"`) {
		return fail.Usage("the port of sealmq-web is set in %s: omit --web-port, or edit that file", w.configFile())
	}
	self, _ := os.Executable()
	for _, name := range []string{filepath.Join(filepath.Dir(self), webProgram), webProgram} {
		if w.program, err = exec.LookPath(name); err == nil {
			return nil
		}
	}
	return fail.WithHint(fail.Usage("--web needs the program sealmq-web, which is neither beside sealmq nor in PATH"),
		"install a package or an archive of SealMQ, or run in its source: make build\n"+
			"\"sealmq console\" shows the same pages without it")
}

func (w *devWeb) configFile() string { return filepath.Join(w.dir, provision.WebConfigFile) }

func webLog(clusterDir string) string { return filepath.Join(clusterDir, "web.log") }

// start starts sealmq-web for a running cluster, and invites the user unless the user can sign in already.
func (w *devWeb) start(ctx context.Context, home *provision.RunningCluster) (doc *api.DevWeb, stop func(), err error) {
	if _, err := os.Stat(w.configFile()); errors.Is(err, fs.ErrNotExist) {
		if err := w.createIssuer(home); err != nil {
			return nil, nil, err
		}
	}
	log := webLog(home.Dir)
	child, line, err := local.StartChild(ctx, w.program, []string{"--config", w.configFile()}, log, webReady)
	if err != nil {
		return nil, nil, fail.WithHint(err, "sealmq-web has not started. Its settings are in %s", w.configFile())
	}
	url := strings.TrimSpace(strings.TrimPrefix(line, webReady))
	doc = &api.DevWeb{URL: url, Account: webAccount, Config: w.configFile(), Log: log}
	code, err := invite(ctx, home.Context)
	if err != nil {
		child.Kill()
		return nil, nil, err
	}
	if code != "" {
		doc.Invitation = doc.URL + "/invite#" + code
	}
	return doc, child.Kill, nil
}

func (w *devWeb) createIssuer(home *provision.RunningCluster) error {
	cluster, err := client.LoadContext(home.Context)
	if err != nil {
		return err
	}
	probe, err := network.Listen("127.0.0.1:" + strconv.Itoa(w.port))
	if err != nil {
		return fail.Usage("%v: choose another port with --web-port", err)
	}
	defer probe.Close()
	_, port, _ := net.SplitHostPort(probe.Addr().String())
	_, err = provision.NewIssuer(provision.Issuer{
		// Passkeys need a host name, and browsers allow them without TLS only for this one.
		Name: "web", CA: tree.CADir(home.Dir), Context: cluster, Out: w.dir, URL: "http://localhost:" + port,
	})
	return err
}

// invite returns the code of a new invitation, or "" if the account has credentials.
func invite(ctx context.Context, contextFile string) (code string, err error) {
	c, err := client.Connect(ctx, client.FromContext(contextFile).As(provision.Admin.Name))
	if err != nil {
		return "", err
	}
	defer c.Close()
	operator, invitation := admin.New(c), admin.Invitation{}
	known, err := client.Collect(operator.Accounts(ctx, admin.AccountFilter{Name: webAccount}))
	switch {
	case err != nil:
	case len(known) == 0:
		invitation, err = operator.AddAccount(ctx, webAccount, admin.Operator)
	case len(known[0].Methods) == 0:
		invitation, err = operator.ResetAccount(ctx, webAccount)
	}
	return invitation.Code, err
}
