package names

import (
	"reflect"
	"sync"

	"github.com/sealmq/sealmq/broker/machine"
	"github.com/sealmq/sealmq/wire"
)

// certificateIndex finds the newest certificate of a principal without a scan for each lookup.
type certificateIndex struct {
	mu     sync.Mutex
	of     machine.Renewals // the snapshot that issued was built from
	issued map[string]int64 // in unix ms, of the newest certificate that is not retired; 0 if all are
}

// isRetired reports whether the cluster knows certificates of a name, and all of them are retired or blocked.
func (k *Certificates) isRetired(name string) bool {
	issued, known := k.findNewest(name)
	_, blocked := k.control.Grants().BlockOf(machine.Caller{Principal: name, IssuedMillis: issued})
	return known && (issued == 0 || blocked)
}

// findNewest returns the issue time of a principal's newest certificate that is not retired, or 0 if all are. known is
// false if the cluster stores none.
func (k *Certificates) findNewest(name string) (issuedMillis int64, known bool) {
	index := &k.index
	index.mu.Lock()
	defer index.mu.Unlock()
	if rows := k.control.Renewals(); reflect.ValueOf(rows).Pointer() != reflect.ValueOf(index.of).Pointer() {
		index.of, index.issued = rows, map[string]int64{}
		for _, c := range k.listStored() {
			if c.Kept == wire.KeptRetired {
				c.IssuedMillis = 0
			}
			index.issued[c.Principal] = max(index.issued[c.Principal], c.IssuedMillis)
		}
	}
	issuedMillis, known = index.issued[name]
	return issuedMillis, known
}
