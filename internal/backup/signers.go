package backup

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/internal/backup/destination"
)

// SignerInfo describes a signer based on the file names at a destination. It is not authenticated: anyone with write
// access can invent a signer.
type SignerInfo struct {
	Cluster [16]byte
	Signer  Signer
	Backups int
	Newest  uint64    // the number of its newest backup, 0 if it has none
	Time    time.Time // the recovery point of that backup
}

// allSeries divides a sorted listing among the signers.
func allSeries(store destination.Store, objects []destination.Object) (all []*Series) {
	for _, o := range objects {
		if len(all) == 0 || !strings.HasPrefix(o.Name, all[len(all)-1].prefix) {
			var s Series
			parts := strings.SplitN(o.Name, "/", 3)
			if len(parts) < 3 || !fromHex(s.Cluster[:], parts[0]) || !fromHex(s.Signer[:], parts[1]) {
				continue
			}
			all = append(all, newSeries(store, s.Cluster, s.Signer))
		}
		all[len(all)-1].note(o)
	}
	return all
}

// runOfList returns the run in the name of a list.
func runOfList(name string) (run ID) {
	_, text, _ := strings.Cut(name, "-")
	fromHex(run[:], text)
	return run
}

func (s *Series) info() SignerInfo {
	lists := s.numbered(listDir)
	info := SignerInfo{Cluster: s.Cluster, Signer: s.Signer, Backups: len(lists)}
	if len(lists) > 0 {
		newest := lists[len(lists)-1]
		info.Newest, info.Time = numberOf(listDir, newest), runOfList(newest).Time()
	}
	return info
}

// Signers returns the signers of all clusters at a destination, the one with the newest backup first.
func Signers(ctx context.Context, store destination.Store) (signers []SignerInfo, err error) {
	objects, err := listToEnd(ctx, store, "", indexRange)
	if err != nil {
		return nil, &Fault{"the destination", ErrUnread, err}
	}
	for _, s := range allSeries(store, objects) {
		signers = append(signers, s.info())
	}
	slices.SortStableFunc(signers, func(a, b SignerInfo) int { return b.Time.Compare(a.Time) })
	return signers, nil
}

// NewerSigner returns the cluster's other signer with the newest backup, if that backup is newer than all backups of s.
// It skips the signers that were ignored with [Series.Others].
func (s *Series) NewerSigner() (newer SignerInfo, found bool) {
	newest := s.info().Time
	for _, other := range s.others {
		if info := other.info(); info.Time.After(newest) {
			newer, newest, found = info, info.Time, true
		}
	}
	return newer, found
}
