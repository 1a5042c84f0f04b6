package rebuild

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	rand "math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/nodeerr"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/filelock"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/manage/local"
	"github.com/sealmq/sealmq/wire"
)

const planFile = "RESTORING"

// restorePlan records the choices that must stay the same when an interrupted restore is run again.
type restorePlan struct {
	Backup      uint64
	Run         string
	Incarnation uint64
	Members     []broker.Member
	Groups      int `json:",omitempty"` // 0 unless the restore changes the number of groups

	OperatorListener bool     `json:",omitempty"`
	Omitted          []string `json:",omitempty"` // the names of ledger entries
}

// Interrupted returns the number of the backup whose restore into dir is unfinished, or 0 if there is none.
func Interrupted(dir string) uint64 {
	var p restorePlan
	text, _ := files.ReadFile(filepath.Join(dir, planFile))
	json.Unmarshal(text, &p) // a plan that is not whole was never acted on
	return p.Backup
}

// lockAndApplyPlan locks the plan's file, and writes a plan if there is none. It fails if an existing plan contradicts
// the options, and otherwise takes the incarnation and the members from it. Closing the returned file releases the
// lock. With anyPorts, only the number of members has to match.
func (o *RestoreOptions) lockAndApplyPlan(anyPorts bool) (_ files.File, err error) {
	if err := durable.MkdirAll(o.Dir, 0o700); err != nil {
		return nil, local.NewCannotCreateError(o.Dir, err)
	}
	file, err := files.OpenFile(filepath.Join(o.Dir, planFile), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, local.NewCannotCreateError(o.Dir, err)
	}
	defer func() {
		if err != nil {
			file.Close()
		}
	}()
	if err := filelock.TryLock(file); err != nil {
		return nil, fmt.Errorf("%s %w: another restore is running in it", o.Dir, nodeerr.ErrExists)
	}
	text, err := io.ReadAll(file)
	if err != nil {
		return nil, err
	}
	b := o.From.Backup
	var p restorePlan
	groups := 0
	if o.Groups != o.From.BackupGroups() {
		groups = o.Groups
	}
	var omitted []string
	for _, item := range o.From.Omit {
		omitted = append(omitted, item.ID.Name())
	}
	if json.Unmarshal(text, &p) != nil {
		// Incarnations rise, and none is later than the certificates that its restore issues.
		time.Sleep(time.Until(wire.RestoredAt(b.Summary.Incarnation).Add(time.Second)))
		p = restorePlan{
			b.List.Number, b.List.Run.String(), newIncarnation(), o.Members, groups, o.OperatorListener, omitted,
		}
		text, _ = json.Marshal(p)
		_, err := file.WriteAt(text, 0)
		if err := cmp.Or(err, file.Truncate(int64(len(text))), file.Sync(), durable.SyncDir(o.Dir)); err != nil {
			return nil, err
		}
	}
	sameNodes := slices.Equal(p.Members, o.Members) || anyPorts && len(p.Members) == len(o.Members)
	if p.Run != b.List.Run.String() || !sameNodes {
		return nil, fmt.Errorf("%s %w: it contains an unfinished restore of another backup, or to other nodes", o.Dir,
			nodeerr.ErrExists)
	}
	if p.Groups != groups {
		return nil, fmt.Errorf("%s %w: it contains an unfinished restore with --groups %d", o.Dir, nodeerr.ErrExists,
			cmp.Or(p.Groups, o.From.BackupGroups()))
	}
	if p.OperatorListener != o.OperatorListener {
		return nil, fmt.Errorf("%s %w: it contains an unfinished restore with --operator-listener=%t", o.Dir,
			nodeerr.ErrExists, p.OperatorListener)
	}
	if !slices.Equal(p.Omitted, omitted) {
		return nil, fmt.Errorf("%s %w: it contains an unfinished restore with another --omit", o.Dir, nodeerr.ErrExists)
	}
	o.Incarnation, o.Members = p.Incarnation, p.Members
	return file, nil
}

// newIncarnation returns the incarnation of a cluster that is restored now: see [wire.RestoredAt].
func newIncarnation() uint64 { return uint64(time.Now().Unix())*1e9 + rand.Uint64N(1e9) }
