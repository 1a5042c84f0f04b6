// Package report creates the security report of a cluster: the evidence that an auditor asks for, and a table that maps
// controls to it. [Gather] reads a cluster, [Report.Complete] derives the changes and the controls from what was read,
// and a [Directory] keeps the reports as JSON and HTML.
//
// A part that could not be read is listed in [Report.Unchecked], and no control that depends on it is shown.
package report

import (
	"encoding/json"
	"time"

	"github.com/sealmq/sealmq/manage/api"
	"github.com/sealmq/sealmq/manage/doctor"
)

// kind and version identify the JSON form. A later version may add members, but never changes one.
const (
	kind    = "Report"
	version = 1
)

// The parts of a report that can be missing.
const (
	partNodes       = "nodes"
	partPermissions = "permissions"
	partMailboxes   = "mailboxes"
	partBackups     = "backups"
	partAudit       = "audit"
	partAccess      = "access_records"
	partRegister    = "register"
)

// Report is the state of a cluster at one time.
type Report struct {
	Kind    string `json:"kind"`
	Version int    `json:"version"`
	Cluster string `json:"cluster"`
	At      Time   `json:"at"`
	By      string `json:"by"`
	Program string `json:"program"`
	Health  string `json:"health"`
	// PageHash protects the HTML file. It is empty if the report is not saved, or is from version 0.3.0.
	PageHash string `json:"page_hash"`

	Unchecked map[string]string `json:"unchecked"` // by part: why it is missing or incomplete
	Findings  []api.Finding     `json:"findings"`
	Nodes     []Node            `json:"nodes"`
	// SigningKeys says where the keys of the CAs and the organisation are. It is nil without the CA directory.
	SigningKeys []doctor.SigningKey `json:"signing_keys"`

	Principals []Principal   `json:"principals"`
	Grants     []Grant       `json:"grants"`
	Blocks     []Block       `json:"blocks"`
	Addresses  []AddressRule `json:"addresses"`
	People     []Person      `json:"people"`

	Retention []Retention `json:"retention"`
	Backups   *Backups    `json:"backups"` // nil if they are not set up
	Audit     *Audit      `json:"audit"`   // nil if the log could not be read
	Access    Access      `json:"access_records"`

	Previous *Previous `json:"previous"` // nil in a first report
	Controls []Control `json:"controls"`
}

// Time is a time that has the form of [api.Time] in JSON, and can also be read from it.
type Time time.Time

func (t Time) MarshalJSON() ([]byte, error)  { return api.Time(t).MarshalJSON() }
func (t *Time) UnmarshalJSON(b []byte) error { return json.Unmarshal(b, (*time.Time)(t)) }

// String returns the time to the minute, or "never".
func (t Time) String() string {
	if time.Time(t).IsZero() {
		return "never"
	}
	return time.Time(t).UTC().Format("2006-01-02 15:04 UTC")
}

// Node is a node with the ages of its keys.
type Node struct {
	Name             string `json:"name"`
	State            string `json:"state"`
	Version          string `json:"version"`
	Zone             string `json:"zone"`
	RootKey          string `json:"root_key"`          // the key's id; empty if the node has not reported its keys
	DataKeysMadeAt   Time   `json:"data_keys_made_at"` // null in that case
	CertificateUntil Time   `json:"certificate_until"` // of the node's certificate that expires first
}

// Principal is a service or an operator that the cluster or the register of certificates knows.
type Principal struct {
	Name      string `json:"name"`
	Mailboxes int    `json:"mailboxes"`
	IssuedAt  Time   `json:"certificate_issued_at"` // of its newest known certificate
}

// Grant is a permission.
type Grant struct {
	Subject  string   `json:"subject"`
	Actions  []string `json:"actions"`
	Resource string   `json:"resource"`
}

// Block is a revocation of certificates.
type Block struct {
	Name   string `json:"name"`
	Before Time   `json:"before"`
	By     string `json:"by"`
}

// AddressRule has the ranges from which a name may connect.
type AddressRule struct {
	Name   string   `json:"name"`
	Ranges []string `json:"ranges"`
}

// Person is the account of somebody who signs in at sealmq-web.
type Person struct {
	Name       string   `json:"name"`
	Role       string   `json:"role"`
	Methods    []string `json:"methods"`
	SignedInAt Time     `json:"signed_in_at"`
}

// Retention describes all mailboxes that keep messages for the same times.
type Retention struct {
	Periods   Periods `json:"periods"`
	Mailboxes int     `json:"mailboxes"`
	Messages  uint64  `json:"messages"`
	OldestAt  Time    `json:"oldest_at"`
}

// Periods are the seconds for which a mailbox keeps waiting messages, dead letters and acknowledged messages.
type Periods struct {
	TTL      int64 `json:"ttl_s"`
	DeadKeep int64 `json:"dead_keep_s"`
	Keep     int64 `json:"keep_s"`
}

// Backups is the state of the backups.
type Backups struct {
	Destination string `json:"destination"`
	Recipients  int    `json:"recipients"`
	EveryS      int64  `json:"every_s"` // 0 without a schedule
	NewestAt    Time   `json:"newest_at"`
	VerifiedAt  Time   `json:"newest_verified_at"` // the time of the backup, and not of its verification
	Unshipped   uint64 `json:"ledger_unshipped"`
}

// Audit is the state of the audit log, and what the report takes from it.
type Audit struct {
	Head    string `json:"head"`
	Events  uint64 `json:"events"`
	FirstAt Time   `json:"first_at"`
	Broken  string `json:"broken"` // why the hash chain does not verify; empty if it does

	LastDrill   *Event  `json:"last_drill"`   // that has passed
	FailedDrill *Event  `json:"failed_drill"` // nil unless the newest drill has failed
	Erased      uint64  `json:"erasures_requested"`
	Erasures    []Event `json:"erasures"`     // the newest ones
	Forgotten   uint64  `json:"names_erased"` // with "sealmq metadata erase"
}

// Access is the state of the access records of all mail groups.
type Access struct {
	Mailboxes int    `json:"mailboxes"` // that have audit=access
	Records   uint64 `json:"records"`
	Head      string `json:"head"`
	Broken    string `json:"broken"` // why a hash chain does not verify; empty if all do

	Recorded []string `json:"recorded_mailboxes"` // as hashes of their names; nil if they are unknown
}

// Event is an event of the audit log.
type Event struct {
	Number uint64 `json:"number"`
	At     Time   `json:"at"`
	By     string `json:"by"`
	Detail string `json:"detail"`
}

// Previous compares the cluster with the previous report.
type Previous struct {
	File string `json:"file"`
	At   Time   `json:"at"`
	// Recorded is true if the audit log has the hash of that file, so that the file is unchanged.
	Recorded bool `json:"recorded"`
	// HasHead is true if that report has a head of the audit log. Continues is true if the log still has that head, so
	// that no event up to it was changed or removed.
	HasHead   bool           `json:"has_head"`
	Continues bool           `json:"continues"`
	Acts      map[string]int `json:"acts"` // the events since then, by their kind
	Changes   []Change       `json:"changes"`
	Skipped   []string       `json:"not_compared"` // the areas that one of the reports lacks

	PageChanged bool     `json:"page_changed"` // its HTML file is not the original
	RecordsLost string   `json:"records_lost"` // why the access records do not continue from its heads
	Unrecorded  []string `json:"unrecorded"`   // the mailboxes whose access records were turned off since then
}

// Change is something that only one of two reports has.
type Change struct {
	Area  string `json:"area"`
	Added bool   `json:"added"` // otherwise it is gone
	Text  string `json:"text"`
}

// Complete derives the changes and the controls. previous is nil for a first report.
func (r *Report) Complete(previous *Saved) {
	if previous != nil {
		r.listChangesSince(&previous.Report)
	}
	r.Controls = r.evaluateControls()
}
