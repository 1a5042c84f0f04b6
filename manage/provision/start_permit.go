package provision

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/manage/tree"
)

// StartPermit is the evidence that a cluster has never run. Empty nodes are none, because the cluster may have moved on
// to nodes that they do not know. Only a new tree has the permit, and loses it when the cluster starts.
type StartPermit struct {
	Tree    string
	Cluster string // in hexadecimal
	// NeverRan is the operator's word for a permit that is old or has moved, and so may be a copy of a spent one.
	NeverRan bool
}

// permitDays is how long a permit needs no confirmation.
const permitDays = 7

// permitRecord is the content of a permit's file.
type permitRecord struct {
	Cluster string    `json:"cluster"`
	Host    string    `json:"host"`
	Tree    string    `json:"tree"`
	Created time.Time `json:"created"`
}

func (p StartPermit) path() string { return filepath.Join(p.Tree, "start-permit") }

// writeStartPermit gives a new cluster its permit. tree is the final name of the cluster's directory.
func writeStartPermit(c *local.Cluster, tree string) (err error) {
	r := permitRecord{Cluster: hex.EncodeToString(c.Nodes[0].Options.Cluster[:]), Created: time.Now().UTC()}
	r.Host, _ = os.Hostname()
	if r.Tree, err = filepath.Abs(tree); err != nil {
		return err
	}
	text, _ := json.Marshal(r) // These types cannot fail.
	return durable.Replace(StartPermit{Tree: c.Dir}.path(), append(text, '\n'))
}

// readRecord reads the permit's file. ok is false if that is missing, damaged or for another cluster.
func (p StartPermit) readRecord() (r permitRecord, ok bool) {
	text, err := files.ReadFile(p.path())
	ok = err == nil && json.Unmarshal(text, &r) == nil && r.Cluster == p.Cluster
	return r, ok
}

// Check returns an error unless the permit allows a first start.
func (p StartPermit) Check() error {
	r, ok := p.readRecord()
	if !ok {
		return &ca.Error{Kind: ca.Conflict,
			Message: p.path() + " is missing: this cluster has been started before, or was created elsewhere",
			Hint:    "start a new cluster with the context that sealmq init has written. Otherwise: " + RejoinHint}
	}
	if doubt := p.findDoubt(r); doubt != "" && !p.NeverRan {
		return &ca.Error{Kind: ca.Conflict,
			Message: fmt.Sprintf("%s %s, so it may be a copy from before this cluster was started", p.path(), doubt),
			Hint:    "only if no node of this cluster has ever run, add --never-ran. Otherwise: " + RejoinHint}
	}
	return nil
}

// RejoinHint is the advice for empty nodes of a cluster that has run before.
const RejoinHint = "if other nodes have data, give the empty ones current bundles with sealmq node bundle. If none " +
	"has, run sealmq backup restore"

// findDoubt says why the permit may be a copy of a spent one: it has moved, or it is old. It returns "" if there is no
// such reason.
func (p StartPermit) findDoubt(r permitRecord) string {
	host, _ := os.Hostname()
	here, unread := files.Stat(p.Tree)
	there, gone := files.Stat(r.Tree)
	switch {
	case host != r.Host || unread != nil || gone != nil || !files.SameFile(here, there):
		return fmt.Sprintf("was created in %q on %q", r.Tree, r.Host)
	case time.Since(r.Created).Abs() > permitDays*24*time.Hour:
		return fmt.Sprintf("is not from the last %d days", permitDays)
	}
	return ""
}

// Void removes the permit, if it exists.
func (p StartPermit) Void() error {
	if _, ok := p.readRecord(); !ok {
		return nil
	}
	if err := files.Remove(p.path()); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return durable.SyncDir(filepath.Dir(p.path()))
}

// Spend voids the permit for the start of some nodes. It also moves their data directories in the tree aside, because
// those are second copies of the replicas that are about to run.
func (p StartPermit) Spend(nodes []string) error {
	if _, ok := p.readRecord(); !ok {
		return nil
	}
	for _, node := range nodes {
		data := filepath.Join(tree.NodeDir(p.Tree, node), "data")
		if has, _ := broker.HasData(data); !has || pki.CheckID(node) != nil || broker.InUse(data) {
			continue
		}
		if err := durable.Rename(data, data+".unused"); err != nil {
			return err
		}
	}
	return p.Void()
}
