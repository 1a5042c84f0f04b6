package prove

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/tree"
)

// isMigrated reports whether the cluster has enforced signed names under its release already.
func (c *cluster) isMigrated() bool {
	c.t.Helper()
	found, err := ca.OpenOrganisation(tree.CADir(c.Dir))
	must(c.t, err)
	return found != nil && !found.Enforced.IsZero()
}

// leftToSign is a part of what "org init" prints.
type leftToSign struct {
	Unsigned []string
	Untitled []struct{ Command string }
	Messages int `json:"stored_messages"`
}

// initOrganisation runs "org init" once, and returns what it has left to do.
func (c *cluster) initOrganisation() (left leftToSign, isFinished bool) {
	c.t.Helper()
	out, exit, said := c.capture("org init")
	if out == "" || exit != 0 && exit != fail.ExitPartial {
		c.t.Fatalf("org init exits with %d: %s", exit, said)
	}
	c.decode(document(c.t, out).(map[string]any)["status"], &left)
	return left, exit == 0
}

// migrate does what an operator does whose services are all on the CA machine: it runs "org init", signs the titles
// that this lists, and runs it again.
func (c *cluster) migrate() {
	c.t.Helper()
	left, isFinished := c.initOrganisation()
	if isFinished {
		return
	}
	for _, title := range left.Untitled {
		c.follow(title.Command)
	}
	c.command("org init")
}

// migrateUnlessOrganised migrates a cluster that has no organisation, because its clients could not connect. Any other
// is left as if its clients were upgraded too early.
func (c *cluster) migrateUnlessOrganised() {
	c.t.Helper()
	if len(read(filepath.Join(tree.CADir(c.Dir), "org.pem"))) == 0 {
		c.migrate()
	}
}

// follow runs a command that another one has printed.
func (c *cluster) follow(printed string) {
	c.t.Helper()
	c.command(strings.ReplaceAll(strings.TrimPrefix(printed, "sealmq "), "'", ""))
}

func (c *cluster) decode(document, into any) {
	c.t.Helper()
	text, err := json.Marshal(document)
	must(c.t, err)
	must(c.t, json.Unmarshal(text, into))
}

// migrateWithStoredMail migrates a release's cluster while its main sender is on another host. All stored messages open
// with their receivers' pins. They open without pins once the keys that the receivers list are confirmed.
func (c *cluster) migrateWithStoredMail() {
	t := c.t
	t.Helper()
	if c.isMigrated() {
		c.checkStoredMail()
		return
	}
	here, away := tree.IdentityDir(c.Dir, "shop"), filepath.Join(t.TempDir(), "shop")
	must(t, os.Rename(here, away))
	left, isFinished := c.initOrganisation()
	if isFinished != (len(left.Unsigned)+len(left.Untitled) == 0) || left.Messages == 0 {
		t.Errorf("org init has finished: %t, with %+v", isFinished, left)
	}
	must(t, os.Rename(away, here))
	for _, name := range left.Unsigned {
		if name != "shop" {
			t.Errorf("%s is on the CA machine, and was not signed", name)
		}
	}
	confirmed := c.checkStoredMail()
	if (confirmed > 0) != (len(left.Unsigned) > 0) {
		t.Errorf("%d keys needed a confirmation, and these services are unsigned: %v", confirmed, left.Unsigned)
	}
	for _, name := range left.Unsigned {
		c.command("org sign " + name + " " + field(c.command("id show " + name)[0], "key"))
	}
	if !isFinished {
		c.migrate()
	}
	if !c.isMigrated() {
		t.Error("the certificates have no time of the enforcement")
	}
}

// checkStoredMail opens the messages of all mailboxes with their owners' pins, and then without. In between, it
// confirms the keys that the owners list, and returns their number. It works on copies, and consumes no message.
func (c *cluster) checkStoredMail() (confirmed int) {
	t := c.t
	t.Helper()
	var list struct {
		Items []struct {
			Name, Owner                                            string
			Ready, Leased, Delayed, Behind, Parked, Dead, Retained int
		}
	}
	c.decode(c.command("mailbox ls")[0], &list)
	mailboxes, stored := map[string]string{}, map[string]int{}
	for _, box := range list.Items {
		if n := box.Ready + box.Leased + box.Delayed + box.Behind + box.Dead + box.Retained; n > 0 {
			mailboxes[box.Owner] += " " + box.Name
			stored[box.Owner] += n
		}
	}
	delete(mailboxes, "lost") // Nobody has the keys of this mail until a command reclaims them.
	exports := t.TempDir()
	open := func(as, owner string) {
		t.Helper()
		out, exit, said := c.capture(as + " unpack --online " + filepath.Join(exports, owner))
		// An export also has the messages that have expired, and are not deleted yet.
		if opened := strings.Count(out, `"kind":"Unpacked"`); exit != 0 || opened < stored[owner] {
			t.Errorf("%s reads %d of %d messages, and exits with %d: %s", as, opened, stored[owner], exit, said)
		}
	}
	confirmations := map[string]bool{}
	for owner, names := range mailboxes {
		as := c.copyService(owner, true)
		c.command(as + " export --to " + filepath.Join(exports, owner) + names)
		var unsigned struct{ Items []unsignedKey }
		c.decode(c.command(as + " trust unsigned")[0], &unsigned)
		for _, key := range unsigned.Items {
			confirmations[key.Command] = true
		}
		// An owner that has never received has no pin that could stand in for a signature.
		if !slices.ContainsFunc(unsigned.Items, func(key unsignedKey) bool { return !key.Pinned }) {
			open(as, owner)
		}
	}
	for command := range confirmations {
		c.follow(command)
	}
	for owner := range mailboxes {
		open(c.copyService(owner, false), owner)
		shown("released messages opened without pins", stored[owner])
		t.Logf("%s opens %d messages after %d confirmations", owner, stored[owner], len(confirmations))
	}
	return len(confirmations)
}

// unsignedKey is a part of what "trust unsigned" prints.
type unsignedKey struct {
	Command string
	Pinned  bool
}

// copyService copies the credentials of a service to another directory, and returns the flags that use the copy.
func (c *cluster) copyService(name string, withPins bool) (flags string) {
	t := c.t
	t.Helper()
	host := t.TempDir()
	file, copied := filepath.Join(c.Dir, name+".creds"), filepath.Join(host, name+".creds")
	if len(read(file)) > 0 {
		parts, _, err := credentials.Read(file)
		must(t, err)
		for _, part := range credentials.PinParts {
			if !withPins {
				delete(parts, part)
			}
		}
		must(t, os.WriteFile(copied, parts.Marshal(), 0o600))
		if credentials.HasState(file) {
			copyHostFiles(t, credentials.StateDir(file), credentials.StateDir(copied), withPins)
		}
		return "--context " + copied
	}
	copyHostFiles(t, tree.IdentityDir(c.Dir, name), tree.IdentityDir(host, name), withPins)
	must(t, os.Symlink(tree.CADir(c.Dir), tree.CADir(host)))
	must(t, os.WriteFile(tree.ContextFile(host), read(c.context), 0o600))
	return "--context " + tree.ContextFile(host) + " --as " + name
}

// copyHostFiles copies the directory of an identity, or the state of a credentials file.
func copyHostFiles(t *testing.T, from, to string, withPins bool) {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(to), 0o700))
	if out, err := exec.Command("cp", "-a", from, to).CombinedOutput(); err != nil {
		t.Fatalf("copying %s: %v %s", from, err, out)
	}
	for _, part := range credentials.PinParts {
		if !withPins {
			must(t, os.RemoveAll(filepath.Join(to, part)))
		}
	}
}
