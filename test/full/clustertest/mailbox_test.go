package clustertest

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"testing"

	. "github.com/sealmq/sealmq/test/fixture"
	"github.com/sealmq/sealmq/wire"
)

// TestKeyRecords checks that only the owner can publish a key record, that this is a compare-and-set, and that a lookup
// of many records comes in pages that fit into frames.
func TestKeyRecords(t *testing.T) { Simulate(t, testKeyRecords) }

func testKeyRecords(t *testing.T) {
	c := StartCommon(t)
	box := c.Owned(t, "keyowner", "keys.box")
	c.Grant(t, "keyhelper", wire.ActionKeys, "keys.>")
	conn, helper := c.Leading(t, "keyowner", "keys.box"), c.Leading(t, "keyhelper", "keys.box")
	record := Sealed(60_000)
	m := &wire.KeyRecordPublish{Mailbox: box, Name: "keys.box", Version: 1, OwnerKey: [32]byte{7}, Record: record}
	Refused(t, helper.Call(m), wire.CodePermissionDenied)
	Expect[*wire.Done](t, conn.Call(m))
	Expect[*wire.Done](t, conn.Call(m)) // the same record again is fine
	next := &wire.KeyRecordPublish{Mailbox: box, Name: "keys.box", Version: 2, OwnerKey: [32]byte{7}, Record: []byte{2}}
	Refused(t, conn.Call(next), wire.CodePreconditionFailed)
	next.PreviousHash, next.Version = sha256.Sum256(record), 3
	Refused(t, conn.Call(next), wire.CodePreconditionFailed)
	wrong := *next
	wrong.Name = "keys.other"
	Refused(t, conn.Call(&wrong), wire.CodeMailboxGone)
	resolved := Expect[*wire.ResolveReply](t, conn.Call(&wire.Resolve{Name: "keys.box"}))
	if resolved.RecordVersion != 1 || string(resolved.Record) != string(record) || resolved.Owner != "keyowner" ||
		resolved.ID != box.ID {
		t.Errorf("resolve: version %d, %d bytes, %q", resolved.RecordVersion, len(resolved.Record), resolved.Owner)
	}

	// Thirty records of 60 kB are more than a frame holds.
	c.Grant(t, "keyowner", wire.ActionManage, "keys.>")
	want := []string{"keys.box"}
	for i := range 30 {
		name := fmt.Sprintf("keys.b%02d", i)
		ref := c.Mailbox(t, "keyowner", name)
		Expect[*wire.Done](t, c.Leading(t, "keyowner", name).Call(
			&wire.KeyRecordPublish{Mailbox: ref, Name: name, Version: 1, OwnerKey: [32]byte{7}, Record: record}))
		want = append(want, name)
	}
	slices.Sort(want)
	for _, m := range []*wire.KeyLookup{
		{By: wire.LookupPrincipal, Principal: "keyowner", Limit: 1024}, {By: wire.LookupIdentityKey,
			IdentityKey: [32]byte{7}, Limit: 1024},
	} {
		var got []string
		Eventually(t, "all records", func() bool {
			got, m.After = nil, ""
			for {
				reply := Expect[*wire.KeyLookupReply](t, conn.Call(m))
				for i := range reply.Items {
					if len(reply.Items[i].Record) == len(record) {
						got = append(got, reply.Items[i].Name)
					}
				}
				if m.After = reply.Next; m.After == "" {
					return slices.Equal(got, want)
				}
			}
		})
	}
}
