package main

import (
	"bytes"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/sealmq/sealmq/bench"
	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/client/admin"
	"github.com/sealmq/sealmq/cmd/internal/clidoc"
	"github.com/sealmq/sealmq/internal/backup"
	"github.com/sealmq/sealmq/internal/human"
	"github.com/sealmq/sealmq/internal/nodeerr"
	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/parse"
	"github.com/sealmq/sealmq/manage/restore"
	"github.com/sealmq/sealmq/raftlog/journal"
	"github.com/sealmq/sealmq/wire"
)

// TestDocuments compares the JSON form of every document, and what people see of it, with a golden file.
func TestDocuments(t *testing.T) {
	var b bytes.Buffer
	for _, d := range sampleDocuments() {
		fmt.Fprintf(&b, "%s%s\n", api.Marshal(d), api.Text(d))
	}
	golden(t, "documents.golden", b.Bytes())
}

func sampleDocuments() []api.Document {
	at := api.Time(time.Date(2026, 1, 2, 3, 4, 5, 678e6, time.FixedZone("", 3600)))
	large := uint64(1<<63 + 1)
	return []api.Document{
		api.Fanout{Kind: "Fanout", BodyBytes: 5, Items: []api.FanoutItem{
			{Mailbox: "m", Result: "stored", ID: "0a0b", Seq: large, Shared: true, DueAt: at},
			{Mailbox: "n", Result: "unknown", Code: "timeout"},
		}},
		api.Service{Kind: "Service", Name: "shop", State: "active", Owns: []string{"shop.*"}, Sends: []string{},
			Titles: []string{"shop.*"}, Mailboxes: 2, Connections: 1, CertificateUntil: at,
			Grants: []api.Grant{{ID: "0a0b", Subject: "shop", Actions: []string{"manage"}, Resource: "shop.*"}}},
		api.Access{Kind: "Access", DefaultQuotaBytes: 1500e6, Services: []api.ServiceAccess{{
			Name: "shop.eu", Owns: []string{"shop.>"}, Sends: []string{"a", "b.*"}, Titles: []string{"old"},
			QuotaBytes: 20 << 30, Grants: []api.AccessGrant{{Actions: []string{"send", "stat"}, Resource: "c",
				Rate: api.Rate{Count: 5, PerSeconds: 90}, Bytes: api.Rate{Count: 1 << 20, PerSeconds: 60}}},
		}}},
		api.AccessChanges{Kind: "AccessChanges", Items: []api.AccessChange{
			{Change: "update", What: "grant", Subject: "shop", Actions: []string{"send"}, Resource: "a", From: "5/s",
				To: "9/s", State: "done"},
			{Change: "add", What: "service", Subject: "tax", State: "waiting", Command: "sealmq service add tax"},
		}},
		api.Sent{Kind: "Sent", Mailbox: "m", ID: "0a0b", Seq: large, BodyBytes: 5, SealedBytes: 1234, StoredMS: 2.1},
		api.Sent{Kind: "Sent", Mailbox: "m", ID: "0a0b", Duplicate: true, BodyBytes: 1234567, SealedBytes: 1300000,
			StoredMS: 2.1},
		api.Sent{Kind: "Sent", Mailbox: "m", ID: "0a0b", Seq: 3, BodyBytes: 5, SealedBytes: 1234, StoredMS: 2.1,
			DueAt: at},
		api.Sent{Kind: "Sent", Mailbox: "m", ID: "0a0b", Seq: 6, BodyBytes: 5_000_000, SealedBytes: 3_000_000,
			StoredMS: 2.1, Pieces: 5, ResumedBytes: 2_000_000},
		api.Message{Kind: "Message", Mailbox: "m", Seq: 1, Handle: "h1.abc", ID: "0a0b", Sender: "billing",
			Trust: "pinned", Attempt: 1, SentAt: at, Body: []byte("body"), Principal: "ada",
			Headers: map[string]string{"tenant": "acme"}},
		api.Message{Kind: "Message", Mailbox: "m", Seq: 1, Handle: "h1.abc", ID: "0a0b", Sender: "billing",
			Trust: "new", Attempt: 2, SentAt: at, File: "out/1-0a0b"},
		api.Message{Kind: "Message", Mailbox: "m", Seq: 1, Handle: "h1.abc", ID: "0a0b", Sender: "billing",
			Trust: "new", Attempt: 1, SentAt: at, Body: []byte("?"), ReplyTo: "billing.answers", Correlation: "0c0d"},
		api.Receipt{Kind: "Receipt", ID: "0a0b", Outcome: "removed", At: at},
		api.Receipt{Kind: "Receipt", Mailbox: "m", ID: "0a0b", Outcome: "acknowledged", At: at, Signed: true,
			Recipient: "hr", Fingerprint: "abcd-efgh", File: "0a0b.receipt"},
		api.VerifiedReceipt{Kind: "VerifiedReceipt", Recipient: "hr", Fingerprint: "abcd-efgh", KeyReplacedAt: at,
			Sender: "billing", SenderFingerprint: "ijkl-mnop", Cluster: "0c0d", Mailbox: "m", MailboxID: "0e0f",
			ID: "0a0b", At: at, BodyBytes: 5, DocumentVerified: true},
		api.FilesOf("cluster/nodes/n4"),
		api.AckList{Kind: "AckList",
			Items: []api.AckItem{{Handle: "h1.abc", OK: true}, {Handle: "h1.abd", Code: "lease_lost"}}},
		api.Mailbox{Kind: "Mailbox", Name: "m", ID: "0a0b", Group: 1, Owner: "hr"},
		api.MailboxDetails{Mailbox: api.Mailbox{Kind: "Mailbox", Name: "m", ID: "0a0b", Group: 1, Expired: 1234,
			Dropped: 5, Settings: map[string]string{
				"life": "7d", "pause": "none",
			}, Owner: "hr"}, DiskBytes: 67890, UploadBytes: 4096, Unreadable: 3, KeysUntil: at, LifeUnsigned: true,
			Ordered: []client.Setting{client.TTLSetting(7 * parse.Day), client.PauseSetting(false, false)}},
		api.Labels{Kind: "Labels", Mailbox: "m", Labels: map[string]string{"a=b": "two\nlines", "team": "hr"},
			Digest: "0a0b"},
		api.MailboxList{Kind: "MailboxList", Items: []api.Mailbox{
			{Kind: "", Name: "m", ID: "0a0b", Group: 1, Ready: 1234, Leased: 5, Bytes: 67890, OldestAt: at, Delayed: 3,
				Dead: 2, Owner: "hr"},
		}, Next: "m"},
		api.MailboxList{Kind: "MailboxList", Items: []api.Mailbox{}},
		api.MailboxesCreated{MailboxList: api.MailboxList{Kind: "MailboxList", Items: []api.Mailbox{
			{Kind: "", Name: "m", ID: "0a0b", Group: 1, Owner: "hr"},
			{Kind: "", Name: "n", Code: "exists"},
		}}},
		api.DeadList{Kind: "DeadList", Mailbox: "m", Items: []api.DeadItem{
			{Seq: 7, Reason: "failures", Attempts: 21, Failures: 20, Bytes: 300, StoredAt: at, ExpiresAt: at,
				FirstFailedAt: at, LastFailedAt: at},
			{Seq: 8, Reason: "bad_seal", Attempts: 1, Bytes: 300, StoredAt: at, ExpiresAt: at},
		}, Next: 7},
		api.Dead{Kind: "Dead", Mailbox: "m", DeadItem: api.DeadItem{Seq: 7, Reason: "failures", Attempts: 21,
			Failures: 20, Bytes: 300, StoredAt: at, ExpiresAt: at, FirstFailedAt: at, LastFailedAt: at}},
		api.StoredList{Kind: "StoredList", Mailbox: "m", Next: 9, Items: []api.StoredItem{
			{Seq: 7, ID: "0a0b", State: "delayed", Bytes: 300, StoredAt: at, ExpiresAt: at, Until: at,
				Contents: api.Contents{Opened: &api.Opened{Sender: "shop", Trust: "new", SentAt: at, BodyBytes: 61,
					Body: []byte("\n" + strings.Repeat("ä", 30))}}},
			{Seq: 9, ID: "0a0c", State: "ready", Bytes: 300, StoredAt: at, ExpiresAt: at,
				Contents: api.Contents{Unopened: &api.Unopened{Code: "no_key", Message: "the key is missing"}}},
		}},
		api.Stored{Kind: "StoredMessage", Mailbox: "m", StoredItem: api.StoredItem{
			Seq: 7, ID: "0a0b", State: "dead", Attempts: 2, Failures: 1, Bytes: 300, StoredAt: at, ExpiresAt: at,
			Reason: "verdict", FirstFailedAt: at, LastFailedAt: at, Contents: api.Contents{
				LastError: &api.LastError{Code: 402, Text: "declined\nsender  bank", At: at},
				Opened: &api.Opened{Sender: "shop", Trust: "pinned", SentAt: at, BodyBytes: 2, Body: []byte{0x1b, 'c'},
					Headers: map[string]string{"order": "7"}},
			}}},
		api.ScheduledList{Kind: "ScheduledList", Mailbox: "m", Items: []api.ScheduledItem{{Seq: 7, DueAt: at,
			Bytes: 300, StoredAt: at, ExpiresAt: at}}, Next: "1766029000000-7"},
		api.UploadList{Kind: "UploadList", Mailbox: "m",
			Items: []api.UploadItem{{Seq: 7, Pieces: 11, Bytes: 11_500_000, LastPieceAt: at, ExpiresAt: at}}, Next: 7},
		api.PurgedOf("m", client.Purged{
			Counts: map[client.MessageState]uint64{client.StateReady: 2, client.StateDead: 1}, Total: 3, Before: 9,
		}, true),
		api.Deletion{
			MessagesDeleted: api.MessagesDeletedOf("m", client.Deleted{Leased: []uint64{7}}), DryRun: true,
			Selected: []api.SelectedMessage{{Seq: 7, State: client.StateLeased, StoredAt: at}},
			Unopened: []api.Uint64{9},
		},
		api.UploadsDiscarded{Kind: "UploadsDiscarded", Mailbox: "m", Uploads: 1, Missing: 2},
		api.Cancelled{Kind: "Cancelled", Mailbox: "m", Messages: 1, Missing: 2, ByID: true},
		api.DeadMoved{Kind: "DeadMoved", Mailbox: "m", Messages: 1234, DryRun: true},
		api.DeadMoved{Kind: "DeadMoved", Mailbox: "m", Messages: 1, Missing: 1, Discarded: true},
		api.DeadMoved{Kind: "DeadMoved", Mailbox: "m", Messages: 9, Expired: 2},
		api.Retried{Kind: "Retried", Mailbox: "m", Messages: 1234, Missing: 1},
		api.Identity{Kind: "Identity", Name: "you", Key: "0a0b", Fingerprint: "fp", Passphrase: true},
		api.Identity{Kind: "Identity", Name: "hr", Key: "0a0b", Fingerprint: "fp", Reclaimed: []string{"hr.inbox"},
			FormerKeyFile: "id/hr/identity.former-0c0d.key"},
		api.Reclaimed{Kind: "Reclaimed", Names: []string{"hr.inbox"}},
		api.Reclaimed{Kind: "Reclaimed", Names: []string{}},
		api.Discarded{Kind: "Discarded", Mailbox: "hr.inbox", Messages: 1234},
		api.Exported{Kind: "Exported", File: "hr.zst",
			Items: []api.ExportedItem{{Mailbox: "hr.inbox", Messages: 1234, Keys: true}}},
		api.Imported{Kind: "Imported", Items: []api.ImportedItem{{Mailbox: "hr.inbox", Messages: 1200, Present: 30,
			Expired: 4, Unmatched: []api.Uint64{7}}}},
		api.Unpacked{Kind: "Unpacked", Mailbox: "hr.inbox", Seq: 7, ID: "01", Sender: "ada", Trust: "pinned", Bytes: 2,
			Body: []byte("hi")},
		api.IdentityList{Kind: "IdentityList",
			Items: []api.Identity{{Kind: "", Name: "you", Key: "0a0b", Fingerprint: "fp"}}},
		api.Pin{Kind: "Pin", Name: "you", Key: "0a0b", Fingerprint: "fp", PinnedAt: at, Principal: "you", Blocked: true,
			RefusedKey: "0c0d", RefusedFingerprint: "fq"},
		api.PinList{Kind: "PinList",
			Items: []api.Pin{{Kind: "", Name: "you", Key: "0a0b", Fingerprint: "fp", PinnedAt: at}}},
		api.Grant{Kind: "Grant", ID: "17", Subject: "billing", Actions: []string{"send", "stat"}, Resource: "team.>"},
		api.Grant{Kind: "Grant", ID: "17", Subject: "billing", Actions: []string{"send"}, Resource: "team.>",
			Rate: api.Rate{Count: 100, PerSeconds: 1}, Bytes: api.Rate{Count: 1 << 30, PerSeconds: 86400}},
		api.GrantList{Kind: "GrantList", Items: []api.Grant{
			{Kind: "", ID: "17", Subject: "billing", Actions: []string{"send"}, Resource: "team.>"},
		}},
		api.GrantList{Kind: "GrantList", Items: []api.Grant{}, Owner: "hr"},
		api.Keys{Kind: "Keys", Nodes: []api.KeysNode{
			{Node: "n1", State: "ok", Root: "keyfile:0a0b", OldRoot: true, RotatedAt: at},
			{Node: "n2", State: "rotating", Root: "exec", RotatedAt: at, OldKeys: 3, OldFiles: 7, OldBytes: 67890,
				Obstacle: "why"},
			{Node: "n3", State: "unreachable"},
		}},
		api.ErasureOf(&admin.Erasure{
			Cluster: "0a0b", Restored: true, Name: "m", Asked: time.Time(at), Backups: true,
			SecretsUntil: time.Time(at),
			Nodes: []admin.NodeErasure{
				{Node: "n1", Signed: time.Time(at), Erased: true}, {Node: "n2", Doing: "working"}, {Node: "n3"},
			},
		}),
		api.Blocked{Kind: "Blocked", Name: "billing", Before: at, Connections: new(2)},
		api.Console{Kind: "Console", Principal: "billing", Link: "http://127.0.0.1:7490/A/open?code=B"},
		api.ReportCreated{Kind: "ReportCreated", HTML: "r.html", JSON: "r.json", SHA256: "0a0b", Recorded: true,
			Warnings: 2, Failed: 1},
		api.QuotaList{Kind: "QuotaList", DefaultBytes: 1 << 30, Items: []api.Quota{
			{Owner: "billing", UsedBytes: 3 << 20, QuotaBytes: 2 << 20, Full: true},
			{Owner: "shop", UsedBytes: 1 << 20, QuotaBytes: 1 << 30, Default: true},
		}},
		api.Metadata{Kind: "Metadata", Name: "billing", Items: []api.MetadataItem{
			{Kind: "grants", What: "its permissions", Count: 2, Details: []string{"0a: send on shop"}},
		}},
		api.MetadataErased{Kind: "MetadataErased", Name: "billing", Blocked: true,
			Removed: []api.MetadataItem{{Kind: "mailboxes", What: "its mailboxes", Count: 1, Details: []string{"a"}}},
			Stays: []api.MetadataItem{
				{Kind: "audit_events", What: "acts", Count: 3, FirstAt: at, LastAt: at, Why: "evidence", Until: "then"},
			}},
		api.Login{Kind: "Login", Principal: "person/ann", Role: "viewer", Until: at, Context: "logins/a/context.toml"},
		api.Invitation{Kind: "Invitation", Name: "ann", Code: "ann.x", Links: []string{"https://a.test/invite#ann.x"}},
		api.AccountList{Kind: "AccountList", Items: []api.Account{
			{Name: "ann", Role: "viewer", State: "active", Methods: []string{"passkey"}, By: "operator/admin", At: at},
		}},
		api.Account{Kind: "Account", Name: "bob", Role: "operator", State: "invited", At: at, InvitedUntil: at},
		api.AddressRule{Kind: "AddressRule", Name: "billing", Ranges: someRanges},
		api.AddressList{Kind: "AddressList", Source: netip.MustParseAddr("10.0.9.4"),
			Items: []api.AddressItem{{Name: "apps.>", Ranges: someRanges, By: "operator/admin", At: at}}},
		api.BlockList{Kind: "BlockList",
			Items: []api.BlockItem{{Name: "billing", Before: at, By: "operator/admin", At: at}}},
		api.AuditList{Kind: "AuditList", Items: []api.AuditEvent{
			{Kind: "", Number: 7, Time: at.String(), By: "hr", Act: "dead_discard", MailboxHash: "0123456789", Count: 2,
				Detail: "id=0a", Previous: "06", Hash: "07"},
			{Kind: "", Number: 8, Time: at.String(), By: "operator/admin", Act: "grant_add", Subject: "hr",
				Mailbox: "orders", MailboxHash: "9876543210", Detail: "id=0b", Previous: "07", Hash: "08"},
		}, More: true, Head: "8:08"},
		api.AuditVerified{Kind: "AuditVerified", First: 3, Last: 8, Saved: 7, Head: "8:08"},
		api.Restart{Kind: "Restart", Items: []api.RestartItem{{Node: "n1", State: "restarted", From: "v1", To: "v2"}}},
		api.AuthorityList{Kind: "AuthorityList", Items: []api.AuthorityItem{{Authority: "client", State: "signs",
			Until: at}, {Authority: "client", State: "old", Until: at}}},
		api.CertificateList{Kind: "CertificateList", Items: []api.CertificateItem{
			{Name: "billing", Files: []string{"id/billing/client.crt"}, Until: at, Renewed: true},
			{Name: "node/n1", Files: []string{"nodes/n1/tls/peer.crt"}, Until: at},
			{Name: "shop", Until: at, Blocked: true},
			{Name: "legacy", Until: at, Retired: true},
			{Name: "mallory", Until: at, Unconfirmed: true},
			{Name: "ghost", Missing: true},
		}},
		api.Status{Kind: "Status", Cluster: "0a0b", Health: "ok", CanLose: 1,
			Nodes: []api.StatusNode{
				{Node: "n1", Address: "127.0.0.1:7420", State: "ok", Version: "devel", CertificateEnds: at,
					Disk: &api.StatusDisk{Bytes: 1e11, FreeBytes: 5e10, ReserveBytes: 256 << 20}},
				{Node: "n2", Address: "127.0.0.1:7430", State: "unreachable"},
			},
			Groups: []api.StatusGroup{{Group: 0, Leader: "n1", Term: 3, Commit: large,
				Applied: map[string]api.Uint64{"n1": 12, "n2": 11}},
				{Group: 1, Applied: map[string]api.Uint64{}}}, Stores: true,
			Zones: []api.StatusZone{{Name: "a", Nodes: []string{"n1"}}}},
		api.Diagnosis{Kind: "Diagnosis", Problems: 1, Items: []api.Finding{{ID: "node_down", Severity: "problem",
			Summary: "what", Subject: "n2", Evidence: "one\ntwo", Next: "a command"}}},
		api.Explanation{Condition: api.ConditionOf("Explanation", client.Mailbox{Name: "m", Owner: "hr"},
			client.Condition{Ready: 3, WaitedMillis: 700_000, Troubles: 9}), Causes: []api.Finding{}},
		api.CapacityOf(&admin.Status{Nodes: []admin.NodeStatus{
			{Node: "n1", Info: &wire.NodeInfo{Disk: wire.DiskInfo{Room: 5e10, Growth: 4e9, TrendMillis: 864e5}}},
			{Node: "n2", Info: &wire.NodeInfo{Disk: wire.DiskInfo{Room: 2e10, Growth: -1, TrendMillis: 9e5}}},
			{Node: "n3", Info: &wire.NodeInfo{Disk: wire.DiskInfo{Total: 1e11, Live: 1e6, Room: 3e10}}}, {Node: "n4"},
		}, Groups: []admin.GroupStatus{{}, {Group: 1, Voters: []string{"n1", "n2", "n3", "n4"}}}},
			api.Load{Rate: 100, BodyBytes: 1024, Keep: parse.Day}),
		// n1 stores half of the messages, so n2 is the limit although it has more room. n5 stores none.
		api.CapacityOf(&admin.Status{Nodes: []admin.NodeStatus{
			{Node: "n1", Info: &wire.NodeInfo{Disk: wire.DiskInfo{Room: 2e10}}},
			{Node: "n2", Info: &wire.NodeInfo{Disk: wire.DiskInfo{Room: 3e10}}}, {Node: "n3"}, {Node: "n4"},
			{Node: "n5", Info: &wire.NodeInfo{Disk: wire.DiskInfo{Room: 1e9}}},
		}, Groups: []admin.GroupStatus{
			{Voters: []string{"n1", "n2", "n3", "n4", "n5"}},
			{Group: 1, Voters: []string{"n1", "n2", "n3"}}, {Group: 2, Voters: []string{"n2", "n3", "n4"}},
		}}, api.Load{Rate: 100, BodyBytes: 1024, Keep: parse.Day}),
		api.BackupStatusOf(&admin.Backups{Restored: time.Time(at), Closed: true, Copies: 1, Members: 3},
			time.Time(at)),
		api.BackupStatusOf(&admin.Backups{
			Signer: "0a0b", Destination: "/b", Recipients: []string{"0c", "0d"}, Next: time.Time(at), Failure: "why",
			Schedule: admin.BackupSchedule{Every: time.Hour, Rate: 1e6}, LedgerEntries: 5, LedgerShipped: 4,
			Run:      admin.BackupRun{Node: "n2", Started: time.Time(at), Done: 6e8, Total: 9e8},
			Newest:   admin.Backup{Number: 17, Time: time.Time(at), Messages: 9, Bytes: 9000, Shipped: 1000},
			Damage:   admin.BackupDamage{Found: time.Time(at), Backup: 17, Objects: 1, Names: []string{"run/a"}},
			Nodes:    []admin.BackupNode{{Node: "n1", Tested: true}, {Node: "n3", Tested: true, Reason: "why"}},
			Verified: admin.Backup{Number: 16, Time: time.Time(at).Add(-3 * parse.Day)},
		}, time.Time(at).Add(10*time.Minute)),
		api.BackupKey{Kind: "BackupKey", Key: "ann.key", Recipient: "ann.key.pub", Fingerprint: "0c"},
		api.BackupMade{Kind: "BackupMade", BackupSummary: api.BackupSummary{BackupAge: api.BackupAge{Number: 17,
			Time: at}, Messages: 9, Bytes: 9000, Shipped: 1000}, Head: "17.4", TookMS: 1500},
		api.Backup{Kind: "Backup", Number: 17, Time: at, Cluster: "0a0b", Objects: 6, Bytes: 9000, Shipped: 1000,
			Ledger: 4, Secrets: true, Recipients: []string{"0c", "0d"}},
		api.BackupList{Kind: "BackupList", Items: []api.Backup{
			{Kind: "", Number: 17, Time: at, Cluster: "0a0b", Objects: 6, Bytes: 9000, Shipped: 1000, Ledger: 4,
				Recipients: []string{"0c"}, Restores: api.RestoresLater},
		}},
		api.BackupSignerList{Kind: "BackupSignerList",
			Items: []api.BackupSigner{{Signer: "0e", Cluster: "0a0b", Backups: 2, Newest: 17, Time: at}}},
		api.BackupVerified{Kind: "BackupVerified", Number: 17, Time: at, Head: "17.4", Objects: 6, Bytes: 9000,
			Faults: []api.BackupFault{{Name: "a", State: "missing"}},
			Extra:  []string{"b"}, Backups: []api.BackupVerifiedItem{{Number: 17, Time: at, Objects: 6, Bytes: 9000,
				State: "missing"}}, All: true},
		api.BackupOpen{Kind: "BackupOpen", Rights: api.Rights{Grants: []api.Grant{}, Blocks: []api.BlockItem{}},
			Unfinished: []api.Unfinished{}}, api.Restored{Kind: "BackupDrill", Setup: restore.SetupOf(changingSetup())},
		api.BackupOpen{Kind: "BackupOpen", Open: true, Rights: api.Rights{Grants: []api.Grant{},
			Blocks: []api.BlockItem{}}, Unfinished: restore.SetupOf(nil).NotCarried},
		api.BackupFinish{Kind: "BackupFinish", Steps: []api.FinishStep{
			{Name: "backups", State: api.StepDone, Detail: "backup 1 is at /mnt/vault\nsigner: 0e"},
			{Name: "kit", State: api.StepFailed, Detail: "the drill failed", Next: "pass another key"},
		}, Names: []api.Statement{{Name: "shop", Owns: "shop.>", ExpiresAt: at}}, History: []api.Statement{},
			Certificates: []api.DoubtedCertificate{{Name: "operator/eve", Issued: at, Why: "it is new", File: "a.crt"}},
			Code:         "0a-0b", RehearsalSigns: []string{}, Next: "sealmq backup finish --yes",
			Clocks: api.ClocksOf(&admin.Status{TimeHeld: time.Hour, ClockAhead: 60e9, Nodes: []admin.NodeStatus{
				{Node: "n1", Info: &wire.NodeInfo{}}, {Node: "n2", Info: &wire.NodeInfo{AheadMillis: 600_000}},
				{Node: "n3"},
			}}, time.Time(at)), Doctor: &api.Diagnosis{Kind: "Diagnosis", Items: []api.Finding{}}},
		api.BackupPruned{Kind: "BackupPruned", Kept: 2, Backups: 3, Files: 12, Bytes: 9000, Refused: 1, Locked: 1,
			Secrets: 1, Leftovers: 2000, Spared: 3000,
			Restorable: []api.Restorable{{First: 3, Last: 16, Since: at, State: api.RestoresLater, DeletedBefore: at},
				{First: 17, Last: 17, Since: at, State: api.RestoresAll}}, FormerSigners: []string{"0e"}},
		api.Restored{Kind: "BackupRestore", DryRun: true, Number: 17, Time: at, AgeS: 600, TookMS: 1500, Node: "n2",
			Witness: "n3", SecretsOf: 20, Messages: 9, Expired: 2, Released: 3, LeftOut: 2, Lost: 1,
			Erased: []string{"gone"}, Deleted: []string{"old"},
			Mailboxes: []api.RestoredMailbox{{Name: "m", Owner: "hr", Ready: 6, Delayed: 2, Dead: 1}},
			Rights:    api.Rights{Grants: []api.Grant{}, Blocks: []api.BlockItem{}},
			Removed:   []api.Grant{{Kind: "", ID: "17", Subject: "billing", Actions: []string{"send"}, Resource: "m"}},
			Setup:     restore.SetupOf(nil), Erasures: []api.Erased{}, Destination: "/mnt/vault", Signer: "0c0d",
			Changes: api.Changes{
				Differences: api.RestoreDifferences[:1], OlderGroups: []api.OlderGroup{{Group: 2, Time: at}},
				Recorded: []string{"m"}, FormerNodes: []string{"n1=a:7420"}, ClusterSettings: []string{"copies=3"},
				Dropped: []api.Statement{{Name: "ex", Owns: "news.ex", ExpiresAt: at}}, Unconfirmed: 2,
			}},
		api.Adoption{Kind: "Adoption", Items: []api.Statement{{Name: "hr", Owns: "hr.>", ExpiresAt: at}},
			History: []api.Statement{}},
		api.BackupKit{Kind: "BackupKit", File: "prod.kit", Time: at, Cluster: "0a0b", Destination: "/mnt/vault",
			Signer: "0c0d", Head: "17.4", Members: []string{"n1=a:7420"}, Certificates: 3},
		clidoc.Upgrade{Kind: "Upgrade", State: "ready", Level: 2, Newest: 3,
			Nodes: []clidoc.UpgradeNode{{Node: "n1", State: "ok", Version: "v0.2.0", Level: 3}}},
		clidoc.Upgrade{Kind: "Upgrade", State: "waiting", Level: 2, Newest: 3, Nodes: []clidoc.UpgradeNode{
			{Node: "n1", State: "ok", Version: "v0.2.0", Level: 3},
			{Node: "n2", State: "ok", Version: "v0.1.0", Level: 2}, {Node: "n3", State: "unreachable"},
		}},
		api.Clock{Kind: "ClockConfirmed", TimeState: api.TimeState{HeldSeconds: 7200}},
		api.Clock{Kind: "ClockConfirmed", TimeState: api.TimeState{AheadSeconds: 7200}},
		api.Status{Kind: "Status", Health: "ok", Stores: true, Time: &api.TimeState{HeldSeconds: 7200}},
		api.Status{Kind: "Status", Health: "time_ahead", Time: &api.TimeState{AheadSeconds: 172_800}},
		clidoc.Upgrade{Kind: "Upgrade", State: "finished", Level: 3, Newest: 3, Nodes: []clidoc.UpgradeNode{}},
		api.Config{Kind: "Config", File: "config.toml"},
		api.Config{Kind: "Config", File: "config.toml", Notes: []string{"config.toml:9: journal.grace: is short"}},
		api.Config{Kind: "Config", File: "config.toml", Items: []api.ConfigItem{
			{Key: "raft.timeout", Value: "2s", Origin: "file", Line: 12},
			{Key: "log.level", Value: "info", Origin: "default"},
		}},
		api.Version{Kind: "Version", Version: "v0.1.0", Commit: "abcdef", Go: "go1.26", Protocol: 1},
		api.Done{Kind: "Done", What: "deleted", Name: "m"},
		api.Ready{Kind: "Ready", Node: "n1", Client: "127.0.0.1:7420"},
		api.NodeList{Kind: "NodeList", Copies: 3, RepairAfterSeconds: 1800, MoveRate: 50 << 20, MovesLeft: 2,
			BytesLeft: 1 << 31, Dir: "cluster/nodes/n3", Groups: []api.GroupItem{
				{Voters: []string{"n1"}, Learners: []string{"n3"}, Leader: "n1"},
				{Group: 1, Voters: []string{"n1"}, Learners: []string{"n3"}, Leaving: []string{"n1"}, Leader: "n1",
					Bytes: 1 << 30, Waiting: api.Waiting{WaitsFor: "n3 is copying it, to replace n1",
						DoneBytes: 1 << 20, TotalBytes: 1 << 30, LeftSeconds: 20}},
			}, Items: []api.NodeItem{
				{Node: "n1", Client: "a:1", Peer: "a:2", Zone: "a", State: "member", Responds: true,
					Groups: []int{0, 1}, Leads: []int{0, 1}},
				{Node: "n2", Client: "b:1", Peer: "b:2", State: "removed", Groups: []int{}, Leads: []int{}},
				{Node: "n3", Client: "c:1", Peer: "c:2", State: "member", SilentSeconds: 70,
					Groups: []int{}, Leads: []int{}},
			}},
		api.Reseed{Kind: "Reseed", Node: "n1"},
		api.Reseed{Kind: "Reseed", Node: "n1", Replica: "n1#1766029000"},
		api.Recover{Kind: "Recover", Node: "n1", Groups: []api.RecoverGroup{{Group: 0, Term: 3, LastIndex: 12,
			WrittenAt: at}, {Group: 1, Term: 4, LastIndex: api.Uint64(large)}}},
		api.Recover{Kind: "Recover", Node: "n4", Groups: []api.RecoverGroup{{Group: 0, Term: 3, LastIndex: 12,
			WrittenAt: at}, {Group: 1, Absent: true}}},
		api.Recover{Kind: "Recover", Node: "n1", Alone: true,
			Groups: []api.RecoverGroup{{Group: 0, Term: 3, LastIndex: 12, WrittenAt: at}}},
		api.Recover{Kind: "Recover", Node: "n4", Lost: []string{"n2", "n5"}, Groups: []api.RecoverGroup{
			{Group: 0, Term: 3, LastIndex: 12, WrittenAt: at, RecoverOn: "n4", Recovered: true},
			{Group: 1, Absent: true, RecoverOn: "n1"}}},
		api.Certificate{Kind: "Certificate", PEM: "-----BEGIN CERTIFICATE-----\n"},
		clidoc.JournalItem{Kind: "JournalItem", Item: journal.Item{
			File: "1.seg", Offset: 128, What: "entry", Group: 1, Index: large, Term: 2, Bytes: 300,
		}},
		api.BackupExported{Kind: "BackupExported", File: "m.zst", Signer: "fp", Number: 7, Time: at, SecretsOf: 9,
			Mailbox: "m", ID: "0a0b", Owner: "hr", CreatedAt: at, Keys: true, Messages: 1234, Delayed: 1, Dead: 2,
			Expired: 3, LeftOut: 4, Earlier: 5, UndoDays: 6},
		api.BackupExported{Kind: "BackupExported", File: "m.zst", Signer: "fp", Number: 7, Time: at, SecretsOf: 7,
			Mailbox: "m", ID: "0a0b", Owner: "hr", CreatedAt: at, Unsearched: true, UndoDays: 6},
		api.BackupLedger{Kind: "BackupLedger", Number: 7, Time: at, Items: api.LedgerEntries{
			{Name: "0a1b", Time: at, State: "applies", By: "operator/eve", Type: "erasure", Of: "0a0b", Mailbox: "m"},
		}},
		api.Frame{Kind: "Frame", Type: "send", Request: 7, Bytes: 1234},
		api.Init{Kind: "Init", Cluster: "0a0b", Data: "prod", Context: "prod/context.toml", Nodes: []api.InitNode{
			{Node: "n1", Client: "n1:7420", Peer: "n1:7421", Config: "prod/nodes/n1/config.toml"},
		}},
		api.Dev{Kind: "Dev", Data: "sealmq-dev", Fresh: true, Nodes: []string{"127.0.0.1:7420"},
			Identities: []string{"you", "echo", "admin"},
			Context:    "/d/context.toml", ReadyMS: 950, Next: "sealmq send", Console: "sealmq console"},
		api.Dev{Kind: "Dev", Data: "d", Nodes: []string{"127.0.0.1:7420"}, Identities: []string{"you"},
			Console: "sealmq console",
			Context: "/d/context.toml", ReadyMS: 950, Next: "sealmq send", Sidecar: &api.DevSidecar{
				URL: "http://127.0.0.1:7480", Identity: "you", TokenFile: "/d/sidecar.token", Mailbox: "you",
				QueueURL: "http://127.0.0.1:7480/000000000000/you", Curl: []string{"curl 1", "curl 2"},
				Boto3: []string{"import boto3", "print(1)"},
			}},
		api.Dev{Kind: "Dev", Data: "d", Nodes: []string{"127.0.0.1:7420"}, Identities: []string{"you"},
			Context: "/d/context.toml", ReadyMS: 950, Next: "sealmq send", Web: &api.DevWeb{
				URL: "http://localhost:7495", Account: "you", Invitation: "http://localhost:7495/invite#you.secret",
				Config: "d/web/web.toml", Log: "d/web.log",
			}},
		api.Sidecar{Kind: "Sidecar", URL: "http://127.0.0.1:7480", ProbeURL: "http://10.0.0.1:7481", Identity: "shop",
			TokenFile: "shop.token"},
		clidoc.OutboxInit{Kind: "OutboxInit", Schema: "sealmq", Created: true},
		clidoc.OutboxChange{Kind: "OutboxChange", Action: "drop", Rows: 2, SentRows: 1200, Left: []string{"a.b"}},
		clidoc.OutboxChange{Kind: "OutboxChange", Action: "resend", Rows: 3, Twice: 2},
		clidoc.OutboxStatus{Kind: "OutboxStatus", Relay: true, Waiting: 3, Held: 1, OldestS: 90, Expired: 2,
			Repair: &clidoc.OutboxRepair{Rows: 40}, Loss: &clidoc.OutboxLoss{},
			Destinations: []clidoc.OutboxDestination{{
				Destination: "orders", Waiting: 3, Held: 1, OldestS: 90, Problem: "too_large",
				Problems: []clidoc.OutboxProblem{
					{Code: "too_large", Detail: "the cause\nthe hint", Held: true, Rows: 1, FirstID: 17},
				},
			}},
			Findings: []clidoc.OutboxFinding{{Code: "held", Text: "Rows are held."}},
			Warnings: []clidoc.OutboxFinding{{Code: "subscriber_skipped", Text: "audit got no copies.\nthe hint"}}},
		api.Demo{Kind: "Demo", OK: true, Files: 3, Messages: 7, Bytes: 1234, FailoverMS: 612.5, BytesScanned: 1 << 30,
			Killed: "n2"},
		clidoc.Bench{Report: &bench.Report{Kind: "BenchRun", Workload: "send", Target: "sealmq", Version: "devel",
			Settings: bench.Settings{Nodes: 3, Cluster: "own",
				Placement: bench.Placement{"client": 0, "n1": 0, "n2": 1, "n3": 1}},
			Machine: bench.Machine{Cores: 2, OS: "linux", Limits: bench.Limits{FdatasyncP50US: 350, AESGCMMBps: 2500}},
			Runs: []bench.Run{{Messages: 10, Seconds: 1, PerSec: 10, PerSecond: []int64{10},
				WireBytesPerMessage: 3600}}}},
		clidoc.Bench{Report: &bench.Report{Kind: "BenchRun", Workload: "recover",
			Settings: bench.Settings{Nodes: 3, Cluster: "own", Rate: 2000},
			Runs: []bench.Run{
				{Messages: 10, Seconds: 1, PerSec: 10, FailoverS: 2.1, CatchUpS: 0.3, RestartS: 1.2}}}},
		clidoc.Bench{Report: &bench.Report{Kind: "BenchRun", Workload: "mailboxes",
			Settings: bench.Settings{Nodes: 3, Cluster: "own"},
			Runs: []bench.Run{{Mailboxes: 1000, PerSec: 900, MemoryBytesPerMailbox: 600, DiskBytesPerMailbox: 2000,
				RestartS: 1}}}},
		clidoc.Bench{Report: &bench.Report{Kind: "BenchRun", Workload: "recover",
			Settings:  bench.Settings{Nodes: 3, Cluster: "own", FsyncDelayUS: 1000},
			Failovers: []bench.Failovers{{Fault: "kill", Seconds: []float64{0.1, 0.3}, P50S: 0.1, MaxS: 0.3}}}},
		clidoc.Bench{Report: &bench.Report{Kind: "BenchRun", Workload: "idle",
			Settings: bench.Settings{Nodes: 1, Cluster: "own"},
			Idle:     []bench.IdleNode{{Node: "n1", Rested: bench.Footprint{RSSBytes: 40e6}, CoreShare: 0.01}}}},
		clidoc.Bench{Report: &bench.Report{Kind: "BenchRun", Workload: "backup",
			Settings: bench.Settings{Nodes: 1, Cluster: "own"},
			Runs:     []bench.Run{{Backup: &bench.BackupRun{CopyS: 1, FirstS: 2, FirstBytes: 3e6}}}}},
		clidoc.Bench{Report: &bench.Report{Kind: "BenchRun", Workload: "connections",
			Settings:    bench.Settings{Nodes: 3, Cluster: "own", Size: 1024, Mailboxes: 20, Rate: 200},
			Connections: &bench.ConnectionsRun{BytesEach: 50_000, BackS: 0.4, Terms: 1}}},
		clidoc.BenchBacklog{Kind: "BenchBacklog", Nodes: 1, Rounds: 1, Backlogs: []clidoc.BacklogRate{
			{Workload: "plain", Messages: 300, PerSec: clidoc.Spread{Median: 4000, Min: 4000, Max: 4000}},
			{Workload: "keys", Messages: 300, PerSec: clidoc.Spread{Median: 2000, Min: 2000, Max: 2000},
				OfPlain: clidoc.Spread{Median: 0.5, Min: 0.5, Max: 0.5}},
		}},
		clidoc.BenchSidecar{Kind: "BenchSidecar",
			Settings: bench.Settings{Size: 1024, Mailboxes: 4, Runs: 5, Rate: 200},
			Batch:    10, Receivers: 16,
			Rates: []clidoc.SidecarRate{{Workload: "e2e", PerSecMedian: 40_000, ClientCPUPerMillion: 10},
				{Workload: "http", PerSecMedian: 10_000, SidecarCPUPerMillion: 50, Base: "e2e", Ratio: 0.25,
					RatioMin: 0.2, RatioMax: 0.3, PerSend: 10, PerReceive: 9.8}},
			Latencies: []clidoc.SidecarLatency{{Workload: "http-latency", P50US: 1500, P99US: 9000,
				Added: &clidoc.AddedUS{Base: "e2e-latency", Median: 500, Min: -100, Max: 700}}},
			Memory: []bench.SidecarMemory{{Load: "polls", Polls: 1000, PeakBytes: 60_000_000, Seconds: 4},
				{Load: "upload", BodyBytes: 1 << 30, PeakBytes: 50_000_000, Seconds: 9}}},
		clidoc.BenchDelta{Kind: "BenchDelta", Deltas: []bench.Delta{
			{Workload: "send", Settings: "1024 B", Figure: "per_s", A: 98_000, B: 99_000, Ratio: 1.01, RunsA: 3,
				RunsB: 3, P: 0.7,
				Verdict: bench.VerdictTooFew},
			{Workload: "e2e", Settings: "1024 B", Figure: "per_s", A: 40_000, B: 50_000, Ratio: 1.25, RunsA: 5,
				RunsB: 5, P: 0.008,
				Verdict: bench.VerdictBetter},
		}},
	}
}

// TestExplain compares the exit code and the Error document of every kind of error with a golden file.
func TestExplain(t *testing.T) {
	remote := func(code client.Code, outcome client.Outcome) error {
		e := &client.Error{Code: code, Outcome: outcome, Retryable: true, Detail: "what happened"}
		return fmt.Errorf("sending: %w", e)
	}
	var partial, none, single fail.Tally
	partial.Add("h1.abc", nil)
	for _, t := range []*fail.Tally{&partial, &none} {
		t.Add("h1.abd", remote(client.CodeLeaseLost, client.Definite))
		t.Add("h1.abe", remote(client.CodeBadRequest, client.Definite))
	}
	single.Add("h1.abd", remote(client.CodeLeaseLost, client.Definite))
	var b bytes.Buffer
	for _, err := range []error{
		fail.Usage("--max must be above zero"),
		fail.ErrEmpty, fail.CannotStore[admin.HealthNoQuorum],
		partial.Err(), none.Err(), single.Err(),
		fail.NotFound("look elsewhere", "no identity %q", "x"),
		fail.Disk(syscall.EIO),
		fail.ConfigErrors{
			{File: "config.toml", Line: 3, Key: "client.listen", Reason: "is wrong"},
			{File: "config.toml", Key: "node", Reason: "is missing"},
		},
		fail.ConfigErrors{{File: "config.toml", Line: 3, Key: "root_key", Reason: "root.key: no such file",
			Locked: true}}, &broker.ConfigError{Option: "groups", Reason: "must be above zero"},
		&broker.DataError{Path: "data", Reason: "belongs to another node"},
		&broker.DataError{Path: "data", Reason: "has damaged stores", Cure: broker.CureReseed},
		&broker.DataError{Path: "data", Reason: "cannot be used", Cure: broker.CureReplace},
		&broker.DataError{Path: "data", Reason: "cannot be used", Cure: broker.CureCopy},
		fmt.Errorf("data: %w", broker.ErrInUse),
		&broker.KeyError{Path: "root.key", Err: errors.New("does not open this data")},
		&nodeerr.PortError{Port: 7420, What: "client", Node: "n1"},
		fmt.Errorf("dir %w", nodeerr.ErrExists),
		&client.KeyChangedError{Name: "bob", Pinned: "fp", Offered: "fq"},
		remote(client.CodeNotFound, client.Definite),
		remote(client.CodePermissionDenied, client.Definite),
		remote(client.CodeUnreachable, client.Definite),
		remote(client.CodeExists, client.Definite),
		remote(client.CodeBadSeal, client.Definite),
		remote(client.CodeTimeout, client.Unknown),
		remote("overloaded", client.Definite),
		remote(client.CodeConfig, client.Definite),
		fail.Send("m", true, remote(client.CodeTimeout, client.Unknown)),
		fail.Send("m", false, remote(client.CodeTimeout, client.Unknown)),
		fail.Send("m", false, remote(client.CodeFull, client.Definite)),
		fail.Unanswered(remote(client.CodeTimeout, client.Definite), "you"),
		fail.Unanswered(remote("not_leader", client.Definite), "you"),
		fail.Unanswered(remote(client.CodePermissionDenied, client.Definite), "you"),
		fail.KeyChanged(fmt.Errorf("x: %w", &client.KeyChangedError{Name: "bob", Pinned: "fp", Offered: "fq"})),
		parse.CheckLease(100 * time.Hour), parse.CheckLease(time.Millisecond),
		remote(client.CodeInternal, client.Definite),
		remote("from_a_newer_node", client.Definite),
		fail.WithHint(remote(client.CodeExists, client.Definite), "do that next"),
		syscall.EPIPE,
		errors.New("something else"),
	} {
		p := fail.Explain(err)
		fmt.Fprintf(&b, "%d %s", p.Exit, api.Marshal(api.ErrorOf(&p)))
	}
	golden(t, "errors.golden", b.Bytes())
}

func TestHuman(t *testing.T) {
	for n, want := range map[int64]string{
		0: "0 B", 999: "999 B", 1000: "1.0 kB", 1234567: "1.2 MB", 5e12: "5.0 TB", 5e15: "5000.0 TB",
	} {
		if got := human.Bytes(n); got != want {
			t.Errorf("human.Bytes(%d) = %q, not %q", n, got, want)
		}
	}
	for n, want := range map[int64]string{0: "0", 999: "999", 1000: "1 000", 1234567: "1 234 567"} {
		if got := human.Count(n); got != want {
			t.Errorf("human.Count(%d) = %q, not %q", n, got, want)
		}
	}
}

// changingSetup is that of nodes in the middle of a change of their settings.
func changingSetup() *backup.Setup {
	node := func(name, share, memory string) backup.NodeSetup {
		return backup.NodeSetup{Node: name, Settings: []backup.Setting{
			{Key: "limits.share", Value: share}, {Key: "limits.memory", Value: memory},
		}}
	}
	s := &backup.Setup{
		Nodes:  []backup.NodeSetup{node("n1", "auto", "1GiB"), node("n2", "25%", "2GiB"), node("n3", "25%", "3GiB")},
		Silent: []string{"n4"}, EveryMillis: 300_000, RateBytes: 1e6, Recipients: []string{"a", "b"},
	}
	s.Nodes[2].Omitted = []string{"operator.listen", "root_key"}
	s.Nodes[2].Settings = append(s.Nodes[2].Settings, backup.Setting{Key: "limits.later", Value: "1"})
	return s
}

var someRanges = []netip.Prefix{netip.MustParsePrefix("10.2.0.0/16"), netip.MustParsePrefix("2001:db8::/32")}
