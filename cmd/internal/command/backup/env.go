package backup

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/sealmq/sealmq/cmd/internal/cli"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/restore"
	"github.com/sealmq/sealmq/storage"
	"github.com/sealmq/sealmq/web/account"
)

// newEnv returns the environment in which package restore reports to this invocation, and reaches its cluster.
func newEnv(a *cli.App) restore.Env {
	return restore.Env{
		Say: a.Out.Say, Warn: a.Out.Line, Leave: a.Leave, Ask: a.With, WebKeys: webKeys{},
		ShowProgress: func(what string, p *backup.Progress) func() { return showProgress(a, what, p) },
	}
}

// webKeys is the [restore.WebKeys] for the keys of package account.
type webKeys struct{}

func (webKeys) Check(text string) error {
	if account.ParseKey(text) == nil {
		return fmt.Errorf("must have %d hexadecimal digits", 2*account.KeyBytes)
	}
	return nil
}

func (webKeys) OpensAll(text string, people []storage.Person) bool {
	key := account.ParseKey(text)
	isClosed := func(p storage.Person) bool { return !key.Opens(p.Name, p.ID, p.Sealed) }
	return key != nil && !slices.ContainsFunc(people, isClosed)
}

// progressEvery is how often a long command shows how far it is.
const progressEvery = 500 * time.Millisecond

// showProgress shows how far work is until stop is called.
func showProgress(a *cli.App, what string, p *backup.Progress) (stop func()) {
	done, began := make(chan struct{}), time.Now()
	var work sync.WaitGroup
	work.Go(func() {
		for {
			select {
			case <-done:
				return
			case <-time.After(progressEvery):
				a.Out.Step("%s: %s", what, api.ProgressText(p.Done.Load(), p.Total.Load(), time.Since(began)))
			}
		}
	})
	return func() {
		close(done)
		work.Wait()
	}
}
