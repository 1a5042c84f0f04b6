package clustertest

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"io/fs"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sealmq/sealmq/internal/sys/files"
	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/wire"
)

// canaries returns bytes that must not be on any disk, in every form in which they might be there.
func canaries(names map[string][]byte) map[string][]byte {
	all := map[string][]byte{}
	for name, b := range names {
		all[name] = b
		all[name+" in hex"] = []byte(hex.EncodeToString(b))
		all[name+" in HEX"] = []byte(strings.ToUpper(hex.EncodeToString(b)))
		// In Base64 the text depends on which of three places the bytes begin at, and its ends depend on the bytes
		// around them.
		for shift := range 3 {
			text := base64.StdEncoding.EncodeToString(append(make([]byte, shift), b...))
			all[name+" in base64"+string(rune('0'+shift))] = []byte(text[4 : len(text)-4])
		}
	}
	return all
}

// scan reads every byte of a directory, and reports the canaries that it finds.
func scan(t *testing.T, dir string, all map[string][]byte) (bytesRead int) {
	t.Helper()
	err := files.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		for name, canary := range all {
			if strings.Contains(d.Name(), string(canary)) {
				t.Errorf("%s: its name holds %s", path, name)
			}
		}
		if !d.Type().IsRegular() {
			return nil
		}
		b, err := files.ReadFile(path)
		if err != nil {
			return err
		}
		bytesRead += len(b)
		for name, canary := range all {
			if bytes.Contains(b, canary) {
				t.Errorf("%s holds %s", path, name)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return bytesRead
}

// TestNothingReadableOnDisk puts known bytes wherever clients can put any. It then looks for them on the disks: in the
// log, in the stores after a flush, and again after a restart.
func TestNothingReadableOnDisk(t *testing.T) { Simulate(t, testNothingReadableOnDisk) }

func testNothingReadableOnDisk(t *testing.T) {
	c := StartCluster(t, 3, 2, nil)
	owner, mailbox := "canaryowner", "canary.mailbox-name"
	box := c.Owned(t, owner, mailbox)
	c.Grant(t, "canarysubject", wire.ActionSend, "canary.granted-pattern.*")
	conn := c.Leading(t, owner, mailbox)
	s := NewSender(box)
	copy(s.Init[20:], "canary in the session header")
	s.Session = wire.SessionID(box.ID, s.Init)
	copy(s.Producer[:], "canaryPR")
	body := Sealed(3000)
	copy(body[1000:], "canary in what the client sealed")
	small := Sealed(60)
	copy(small[20:], "canary in a small message")
	Results(t, conn.Call(s.Batch(body, small)), wire.CodeOK)
	s.Put(conn, 200)
	record := Sealed(500)
	copy(record, "canary in a key record")
	Expect[*wire.Done](t, conn.Call(&wire.KeyRecordPublish{Mailbox: box, Name: mailbox, Version: 1,
		OwnerKey: [32]byte{1}, Record: record}))
	d := Expect[*wire.Deliver](t, conn.Call(Pull(box)))
	m := Nack(d, wire.NackReject, 2)
	m.Detail = []byte("canary in a nack detail")
	conn.Call(m)
	conn.Call(Ack(d, 5, 6, 7))

	key, err := files.ReadFile(c.Nodes["n1"].RootKey)
	if err != nil {
		t.Fatal(err)
	}
	all := canaries(map[string][]byte{
		"an owner": []byte(owner), "a mailbox": []byte(mailbox), "a subject": []byte("canarysubject"),
		"a pattern": []byte("canary.granted-pattern"), "a session header": s.Init[20:60], "a body": body[1000:1040],
		"a small body": small[15:50], "a record": record[:40], "a nack detail": m.Detail, "a producer": s.Producer[:],
		"the root key": key[:32], "a mailbox id": box.ID[:],
	})
	// The scanner must find bytes that are there.
	probe := TempDir(t)
	Write(t, filepath.Join(probe, "x"), []byte("..."+base64.StdEncoding.EncodeToString([]byte("12"+owner))+"..."))
	found := false
	for _, canary := range all {
		b, _ := files.ReadFile(filepath.Join(probe, "x"))
		found = found || bytes.Contains(b, canary)
	}
	if !found {
		t.Fatal("the scanner is blind")
	}
	look := func(when string) {
		t.Helper()
		for _, name := range c.Names {
			if n := scan(t, c.Nodes[name].DataDir, all); n < 10_000 {
				t.Errorf("%s: only %d bytes of %s were looked at", when, n, name)
			}
		}
	}
	look("running")
	if err := c.Stop(); err != nil { // flushes the stores
		t.Fatal(err)
	}
	look("stopped")
	if err := c.Start(c.Names...); err != nil {
		t.Fatal(err)
	}
	look("restarted")
	again := c.Leading(t, owner, mailbox)
	if got := Retry[*wire.Deliver](t, again, Pull(box)); len(got.Items) == 0 || got.Items[0].Seq != 2 {
		t.Errorf("after the restart: %v", Seqs(got))
	}
	// The logs have no names either.
	for _, word := range []string{owner, mailbox, "canarysubject"} {
		if strings.Contains(c.Logs.String(), word) {
			t.Errorf("the logs say %q", word)
		}
	}
}
