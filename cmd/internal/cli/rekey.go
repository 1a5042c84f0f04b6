package cli

import (
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/human"
)

// rekeyProgressEvery is how often a transfer of mailboxes shows how far it is.
const rekeyProgressEvery = 500 * time.Millisecond

// RekeyOptions returns the options of a command that transfers mailboxes to a new key. Each mailbox gets the whole of
// --timeout.
func (a *App) RekeyOptions() client.RekeyOptions {
	var shown time.Time
	return client.RekeyOptions{Timeout: a.Timeout, Progress: func(done, total int) {
		if done == total || time.Since(shown) >= rekeyProgressEvery {
			shown = time.Now()
			a.Out.Step("transferred %s of %s mailboxes", human.Count(int64(done)), human.Count(int64(total)))
		}
	}}
}
