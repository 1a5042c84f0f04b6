package prove

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/sealmq/sealmq/test/harness"
)

// askedWithExternalKeys is like asked, for the cluster with a signing program. It takes the handle of a leased message,
// and the step origin of a delivery.
const askedWithExternalKeys = `http /v1/restore
backup status
authority ls --ca $TREE/ca
org show --ca $TREE/ca
exit-code service add later --sends billing.input --out $TREE/later.creds
exit-code --context $TREE/later.creds send billing.input signed-by-the-program
exit-code --context $TREE/billing.creds recv billing.leases --exit-empty
--context $TREE/billing.creds ack %s
--context $TREE/billing.creds recv billing.leases --max 100 --wait 30s --ack=false
exit-code --context $TREE/billing.creds recv billing.rate --exit-empty
--context $TREE/billing.creds peek billing.rate
--context $TREE/billing.creds recv billing.turns --wait 30s
--context $TREE/billing.creds recv billing.turns --wait 30s
--context $TREE/billing.creds mailbox retry billing.turns --all
--context $TREE/billing.creds recv billing.turns --wait 30s
--context $TREE/billing.creds recv billing.input --wait 30s
` + withOrigin + `--context $TREE/billing.creds send billing.steps repeated --step bill
--context $TREE/billing.creds recv billing.steps --max 100 --wait 30s
--context $TREE/shop.creds trust ls
--context $TREE/present.creds recv moved --wait 30s
exit-code --context $TREE/shop.creds send moved accepted
exit-code --context $TREE/switching.creds id rekey --switch --yes
exit-code service update $TREE/switching.creds
--context $TREE/switching.creds recv switching --wait 30s
exit-code --context $TREE/rekeying.creds id rekey --prepare
exit-code --context $TREE/rekeying.creds id rekey --yes
exit-code service update $TREE/rekeying.creds
--context $TREE/rekeying.creds recv rekeying --wait 30s
backup drill --key $TREE/ann.key ` + withKit

const withOrigin = "SEALMQ_MESSAGE_STEP_ORIGIN=%s "

// signingProgram follows the interface of 0.6.0. Its keys are files beside it.
const signingProgram = `#!/bin/sh
set -eu
key=$(dirname "$0")/$2.key
case $1:$3 in
create:p256) openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out "$key" ;;
create:ed25519) openssl genpkey -algorithm ED25519 -out "$key" ;;
public:p256 | public:ed25519) openssl pkey -in "$key" -pubout ;;
sign:p256) openssl base64 -d -A | openssl pkeyutl -sign -inkey "$key" | openssl base64 -A ;;
sign:ed25519)
	message=$(mktemp)
	trap 'rm "$message"' EXIT
	openssl base64 -d -A >"$message"
	openssl pkeyutl -sign -rawin -inkey "$key" -in "$message" | openssl base64 -A
	;;
*) exit 1 ;;
esac
`

// TestNewReleaseWithExternalKeys makes the seventh cluster of a release for TestReleasedData. A signing program has its
// keys, and it has what feature level 7 stores. It was restored, and later recovered from a node that missed a backup.
func TestNewReleaseWithExternalKeys(t *testing.T) {
	if *recorded == "" {
		t.Skip("not asked for with -release")
	}
	setClock(t, time.Now())
	c := restoreWithExternalKeys(t)
	c.recoverBehindBackup()
	c.storeFailedDrill()
	leased := c.storeLimitedDeliveries()
	origin := c.storeStep()
	c.storeMovedOwner()
	for _, name := range []string{"switching", "rekeying"} {
		c.addService(name, "--owns "+name)
		c.commandAs(name, "mailbox create "+name)
		c.commandAs("shop", "send "+name+" before")
	}
	c.interruptSwitch("switching")
	c.interruptRekey("rekeying")
	c.recoverFromLastNode() // More than one copy of the data would be too much for the repository.
	c.saveRelease("external-", time.Now(), fmt.Sprintf(askedWithExternalKeys, leased, origin))
}

// restoreWithExternalKeys returns three running nodes that were restored from the backup of a lost cluster.
func restoreWithExternalKeys(t *testing.T) *cluster {
	program := filepath.Join(t.TempDir(), signerFile)
	must(t, os.Mkdir(filepath.Dir(program), 0o700))
	must(t, os.WriteFile(program, []byte(signingProgram), 0o700))
	for name, kind := range map[string]string{"client": "p256", "peer": "p256", "operator": "p256", "org": "ed25519"} {
		must(t, exec.Command(program, "create", "one-"+name, kind).Run())
	}
	t.Setenv("SEALMQ_SIGNER", program)
	lost := startFromBundle(t, "--groups", "1", "--external-keys", "one")
	lost.addService("billing", "--owns billing.>")
	lost.addService("shop", "--owns shop.> --sends >")
	lost.commandAs("billing", "mailbox create billing.lost")
	signer := lost.initBackups()
	lost.command("backup create")
	must(t, lost.Stop(t.Context()))

	dir := filepath.Join(t.TempDir(), "cluster")
	lost.command(fmt.Sprintf("backup restore --from $TREE/backups --signer %s --expect 1 --key $TREE/ann.key "+
		"--ca $TREE/ca --yes --nodes 3 --port %s --out %s", signer, fixedPort, dir))
	must(t, os.Rename(filepath.Dir(program), filepath.Join(dir, filepath.Dir(signerFile))))
	for _, name := range []string{"billing.creds", "shop.creds"} {
		must(t, os.Rename(filepath.Join(lost.Dir, name), filepath.Join(dir, name)))
	}
	c := openCluster(t, lost.Binary, dir)
	for _, n := range c.Nodes {
		c.configure(n, patientJournal)
	}
	c.start()
	c.command("backup open --yes")
	return c
}

// recoverBehindBackup leaves a backup with a message that the cluster has lost.
func (c *cluster) recoverBehindBackup() {
	c.initBackups()
	c.compareReplicas() // After that, n3 knows the destination.
	must(c.t, c.Kill("n3"))
	c.commandAs("shop", "send billing.lost only-in-the-backup")
	c.command("backup create")
	c.recoverFromLastNode()
	c.start()
	c.awaitBackupWarning("newer_backup")
}

// recoverFromLastNode stops the cluster, and leaves only the data of n3. The others take a seed when they start.
func (c *cluster) recoverFromLastNode() {
	must(c.t, c.Stop(c.t.Context()))
	c.command("recover --config $TREE/nodes/n3/config.toml --lost n1,n2 --yes")
	for _, n := range c.Nodes[:2] {
		must(c.t, os.RemoveAll(filepath.Join(n.Dir, "data")))
		c.reseed(n.Name)
	}
}

// storeFailedDrill leaves a kit, a backup that it opens, and a drill that has failed for a wrong key.
func (c *cluster) storeFailedDrill() {
	c.writeFile("kit.pass", []byte("a passphrase for tests only\n"))
	c.commands("backup create --full", "backup kit --out $TREE/recovery.kit --passphrase-file $TREE/kit.pass",
		"backup key new $TREE/eve.key", "exit-code backup drill --key $TREE/eve.key")
	c.awaitBackupWarning("drill_failed")
}

func (c *cluster) awaitBackupWarning(code string) {
	harness.Eventually(c.t, "the backups have the warning "+code, func() bool {
		return strings.Contains(fmt.Sprint(c.command("backup status")[0].(map[string]any)["warnings"]), code)
	})
}

// storeLimitedDeliveries leaves mailboxes that have used up max-leased and delivery-rate, and one whose retries take
// turns. It returns the handle of a leased message.
func (c *cluster) storeLimitedDeliveries() (handle string) {
	lease := func(box string) string {
		return field(c.commandAs("billing", "recv billing."+box+" --ack=false --lease 12h --wait 30s"), "handle")
	}
	c.commandAs("billing", "mailbox create billing.leases --set max-leased=2",
		"mailbox create billing.rate --set delivery-rate=1/h", "mailbox create billing.turns --set retry-order=turns")
	for _, body := range []string{"1", "2", "3", "4"} {
		c.commandAs("shop", "send billing.leases,billing.rate "+body)
	}
	handle = lease("leases")
	lease("leases")
	c.commandAs("billing", "recv billing.rate --wait 30s")

	c.commandAs("shop", "send billing.turns again", "send billing.turns later")
	again, later := lease("turns"), lease("turns")
	c.commandAs("billing", "nack --delay 12h "+again, "mailbox retry billing.turns --all", "nack --delay 12h "+later)
	c.commandAs("shop", "send billing.turns fresh")
	return handle
}

// storeStep leaves a message that is to be delivered again, and its step. It returns the step's origin.
func (c *cluster) storeStep() (origin string) {
	c.commandAs("billing", "mailbox create billing.input billing.steps --set dedup-window=7d")
	c.commandAs("shop", "send billing.input order")
	input := c.commandAs("billing", "recv billing.input --ack=false --lease 12h --wait 30s")
	origin = field(input, "step_origin")
	c.command(fmt.Sprintf(withOrigin, origin) + "--context $TREE/billing.creds send billing.steps first --step bill")
	c.commandAs("billing", "nack "+field(input, "handle"))
	return origin
}

// storeMovedOwner leaves a sender whose pin has followed a title from a removed service to its successor.
func (c *cluster) storeMovedOwner() {
	must(c.t, os.MkdirAll(filepath.Join(c.Dir, "shop.creds.state"), 0o700))
	c.addService("former", "--owns moved")
	c.commandAs("former", "mailbox create moved")
	c.commandAs("shop", "send moved to-former")
	c.commandAs("former", "mailbox rm moved --yes")
	c.command("service rm former --yes")
	c.addService("present", "--owns moved --yes")
	c.commandAs("present", "mailbox create moved")
	c.commandAs("shop", "send moved to-present")
}

// interruptSwitch leaves a service whose switch has transferred its mailbox, but has not saved its file.
func (c *cluster) interruptSwitch(name string) {
	c.commandAs(name, "id rekey --prepare")
	prepared := read(filepath.Join(c.Dir, name+".creds"))
	c.commandAs(name, "id rekey --switch --yes")
	c.writeFile(name+".creds", prepared)
}

// interruptRekey kills a rekey in one step as soon as it has saved the new key.
func (c *cluster) interruptRekey(name string) {
	file, key := filepath.Join(c.Dir, name+".creds"), c.commandAs(name, "id show")["key"]
	before := read(file)
	rekey := c.prepareCommand(c.t.Context(), "--context "+file+" id rekey --yes")
	must(c.t, rekey.Start())
	for until := time.Now().Add(readyWithin); bytes.Equal(read(file), before); {
		if time.Now().After(until) {
			c.t.Fatalf("the rekey of %s saves nothing", name)
		}
	}
	must(c.t, rekey.Process.Kill())
	rekey.Wait()
	if c.commandAs(name, "id show")["key"] != key {
		c.t.Fatalf("the rekey of %s has ended before it was killed: run this test again", name)
	}
}
