package prove

import (
	"bufio"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/sealmq/sealmq/client"
)

// A cluster that the last release has made gets an organisation and enforces it, while that release's clients run.
func TestReleasedClientsUnderEnforcedNames(t *testing.T) {
	released, present := build(t, sourceOf(t, secondRelease)), build(t, "../..")
	dir := filepath.Join(t.TempDir(), "cluster")
	initialize(t, released, dir, 3)
	c, program := openCluster(t, present, dir), openCluster(t, released, dir)
	c.start()
	program.context = filepath.Join(dir, "released.toml")
	must(t, os.WriteFile(program.context, read(c.context), 0o600))
	program.commands("id new old", "id new new", "grant add old manage,send >", "grant add new manage,send >",
		"--as old mailbox create old.in", "--as new mailbox create new.in")

	input, _ := program.background("--as", "old", "send", "new.in", "-f", "-", "--delimiter", `\n`)
	_, output := program.background("--as", "old", "recv", "old.in", "--follow", "--delimiter", `\n`)
	arrived := make(chan string, 9)
	go func() {
		for lines := bufio.NewScanner(output); lines.Scan(); {
			arrived <- lines.Text()
		}
	}()
	exchange := func(step string, signed bool) {
		t.Helper()
		other := c.connect("new")
		defer other.Close()
		_, err := fmt.Fprintln(input, step)
		must(t, err)
		got, err := other.Receive(t.Context(), "new.in", client.Wait(20*time.Second))
		if err != nil || len(got) != 1 || string(got[0].Body) != step || got[0].Signed != signed {
			t.Fatalf("%s: %d messages from the released sender, or signed is not %v: %v", step, len(got), signed, err)
		}
		must(t, got[0].Ack(t.Context()))
		_, err = other.Send(t.Context(), "old.in", []byte(step))
		must(t, err)
		select {
		case body := <-arrived:
			if body != step {
				t.Fatalf("%s: the released receiver has got %q", step, body)
			}
		case <-time.After(readyWithin):
			t.Fatalf("%s: the released receiver has got nothing", step)
		}
	}
	exchange("before", false)
	c.commands("upgrade finish --yes", "org init", "org title old old.>", "org title new new.>")
	exchange("signed", true)
	c.commands("org enforce --yes", "grant add old.* manage {self}",
		"--as new mailbox set new.in ttl=200d keys-last=ttl")
	exchange("enforced", true)
	// The released program reads the new certificate, the grant for {self} and the extended mailbox.
	program.commands("--as old send new.in again", "grant ls", "--as new mailbox show new.in", "--as new recv new.in")
}
