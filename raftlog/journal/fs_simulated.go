package journal

import "github.com/sealmq/sealmq/internal/sys/files"

// simulatedFile is a file on a simulated disk, which has neither a page cache to bypass nor a cheaper kind of sync.
type simulatedFile struct{ files.File }

func (f simulatedFile) SyncData() error      { return f.Sync() }
func (f simulatedFile) Size() (int64, error) { return sizeOf(f.File) }
