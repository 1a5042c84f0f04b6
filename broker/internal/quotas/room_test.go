package quotas

import "testing"

func TestReserveIsBounded(t *testing.T) {
	const quota, message = 100 << 20, 1 << 10
	used := uint64(3 * quota)
	o := newFullOwner(used, true)
	for range 10 {
		o.noteUsage(quota, used)
		for mailbox := range byte(50) {
			for o.borrowBytes([16]byte{mailbox}, message) {
				used += message
			}
		}
	}
	if used != 3*quota+quota/10 {
		t.Fatalf("the owner has added %d bytes", used-3*quota)
	}
	o.noteUsage(quota, used-message)
	if first, second := o.borrowBytes([16]byte{9}, message), o.borrowBytes([16]byte{8}, message); !first || second {
		t.Errorf("after one message was consumed, two sends are admitted: %v and %v", first, second)
	}
}

func TestReserveIsBoundedAcrossFailovers(t *testing.T) {
	const quota, message, failovers = 100 << 20, 1 << 10, 30
	used := uint64(quota)
	for range failovers {
		o := newFullOwner(used, false)
		o.noteUsage(quota, used)
		for mailbox := range byte(50) {
			for o.borrowBytes([16]byte{mailbox}, message) {
				used += message
			}
		}
	}
	if used != 2*quota+(failovers-maxReserves)*2*message {
		t.Errorf("the owner uses %d bytes", used)
	}
}
