package prove

import (
	"bufio"
	"context"
	"encoding/base64"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"
)

// Owners publish key records after a backup, which is then restored. "recv --follow" of today goes on, says so once,
// and publishes again. Commands of the previous release send, receive and publish again too.
func TestReleaseAfterARestore(t *testing.T) {
	released := buildPrevious(t)
	dir, present := filepath.Join(t.TempDir(), "cluster"), buildWithClock(t, "../..")
	setClock(t, time.Now().Add(-8*24*time.Hour))
	initialize(t, present, dir, 1)
	c, older := openCluster(t, present, dir), openCluster(t, released, dir)
	c.start()
	c.commands("id new prove", "grant add prove manage prove.>",
		"--as prove mailbox create prove.newer --set keys-last=30d",
		"--as prove mailbox create prove.older --set keys=local", "--as prove send prove.older saved")
	c.Close()
	setClock(t, time.Now()) // the next keys are due
	c.start()
	c.command("clock confirm")
	v := c.newVault()
	c.command("backup create")

	ctx, cancel := context.WithTimeout(t.Context(), 5*patience)
	defer cancel()
	follow := exec.CommandContext(ctx, present, "--context", c.context, "--as", "prove", "--timeout", "5m",
		"recv", "prove.newer", "--ack", "--follow", "--max", "2", "--output", "json")
	var said strings.Builder
	follow.Stderr = &said
	stdout, err := follow.StdoutPipe()
	must(t, err)
	must(t, follow.Start())
	lines := bufio.NewScanner(stdout)
	pass := func() (seq string) {
		t.Helper()
		seq = field(older.command("--as prove send prove.newer x")[0], "seq")
		if !lines.Scan() || field(document(t, lines.Text()), "seq") != seq {
			t.Fatalf("in place of message %s comes %q", seq, lines.Text())
		}
		return seq
	}
	receive := func(body string) {
		t.Helper()
		got := older.command("--as prove recv prove.older --exit-empty")[0]
		if field(got, "body") != base64.StdEncoding.EncodeToString([]byte(body)) {
			t.Errorf("in place of %q comes %v", body, got)
		}
	}
	service := c.connect("prove")
	renewed := func(when, box string) {
		t.Helper()
		until, _, err := service.KeysUntil(ctx, box)
		if must(t, err); time.Until(until) <= 29*24*time.Hour {
			t.Errorf("%s, the keys of %s end on %v", when, box, until)
		}
	}
	pass()
	receive("saved")
	renewed("after the backup", "prove.newer")
	renewed("after the backup", "prove.older")

	c.lose()
	line, out := v.restoring(c, c.members("n"))
	c.command(line)
	restored := openCluster(t, present, out)
	restored.start()
	restored.command("backup open --yes")

	if seq, _ := strconv.ParseUint(pass(), 10, 64); seq < 1<<53 || seq%1e9 != 1 {
		t.Errorf("the first message has the number %d", seq)
	}
	if err := follow.Wait(); err != nil || strings.Count(said.String(), "restored from a backup") != 1 {
		t.Errorf("recv --follow: %v\n%s", err, &said)
	}
	renewed("after the restore", "prove.newer")
	receive("saved")
	renewed("after the restore", "prove.older")
	older.command("--as prove send prove.older new")
	receive("new")
}

// field returns a text in a document.
func field(document any, name string) string {
	text, _ := document.(map[string]any)[name].(string)
	return text
}
