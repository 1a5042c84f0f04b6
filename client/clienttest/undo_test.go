package clienttest_test

import "testing"

// An import into the cluster that a mailbox was removed from brings an old key record back. Senders have seen newer
// ones, and take no older.
func TestSendersReachAMailboxThatCameBack(t *testing.T) {
	t.Run("after another of its name", func(t *testing.T) {
		ann, sam := annAndSam(t)
		sam.send("old")
		export := ann.export()
		sure(0, ann.DeleteMailbox(t.Context(), "box"))
		ann.cluster.Advance(2 * oneDay)
		sure(ann.CreateMailbox(t.Context(), "box"))
		sam.send("meanwhile")
		ann.gets("meanwhile")
		sure(0, ann.DeleteMailbox(t.Context(), "box"))
		ann.restart()
		sure(0, ann.imports(export, ""))
		ann.gets("old")
		sam.send("new")
		ann.gets("new")
	})
	t.Run("after a rekey", func(t *testing.T) {
		ann, sam := annAndSam(t)
		sam.send("old")
		export, old := ann.export(), ann.id()
		sure(0, ann.DeleteMailbox(t.Context(), "box"))
		ann.rekey()
		sure(0, ann.imports(export, old.Fingerprint()))
		ann.cluster.Advance(2 * oneDay) // the session of the sender ends
		sam.send("new")
		ann.gets("old", "new")
	})
	t.Run("after newer keys", func(t *testing.T) {
		ann, sam := annAndSam(t)
		sam.send("old")
		older := ann.export()
		ann.cluster.Advance(8 * oneDay)
		ann.gets("old")
		sam.send("waits")
		newer := ann.export()
		sure(0, ann.DeleteMailbox(t.Context(), "box"))
		ann.remove("keyring")
		ann.restart()
		sure(0, ann.imports(older, ""))
		sure(0, ann.imports(newer, ""))
		ann.cluster.Advance(2 * oneDay) // the session of the sender ends
		sam.send("new")
		ann.gets("old", "waits", "new")
	})
}
