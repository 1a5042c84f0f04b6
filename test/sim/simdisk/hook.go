package simdisk

import "time"

// Op is a kind of call.
type Op string

// The kinds of calls. Opening a file is OpCreate if the flags include O_CREATE or O_TRUNC. MkdirAll, RemoveAll and
// WriteFile consist of several calls.
const (
	OpCreate   Op = "create"
	OpOpen     Op = "open"
	OpRead     Op = "read"
	OpWrite    Op = "write"
	OpSync     Op = "sync"
	OpSyncDir  Op = "sync dir"
	OpTruncate Op = "truncate"
	OpAllocate Op = "allocate"
	OpRename   Op = "rename"
	OpLink     Op = "link"
	OpRemove   Op = "remove"
	OpMkdir    Op = "mkdir"
	OpChmod    Op = "chmod"
	OpList     Op = "list"
	OpStat     Op = "stat"
	OpLock     Op = "lock"
	OpClose    Op = "close"
)

// Changes reports whether the call changes the disk or makes a change durable.
func (op Op) Changes() bool {
	switch op {
	case OpOpen, OpRead, OpList, OpStat, OpLock, OpClose:
		return false
	}
	return true
}

// Call describes a call that is about to happen.
type Call struct {
	Op    Op
	Path  string // the name under which the file was opened, or the old name in a rename or link
	Bytes int    // the length of a read or write
}

// Fault is what happens to a call. The zero Fault lets it proceed.
type Fault struct {
	// Err makes the call fail without effect. A failed Close still closes the file.
	Err error
	// Short makes a write store its first half and then fail with Err, or with [io.ErrShortWrite] if Err is nil.
	Short bool
	// Delay makes the call sleep first. Virtual time stands still while a goroutine waits for a mutex, so a hook must
	// not delay calls that are made under a contended one, such as Pebble's syncs of its manifest.
	Delay time.Duration
}

// SetHook sets a function that decides the fate of each call, or removes it if hook is nil. The hook runs before the
// call, on the caller's goroutine and without any lock of the disk, so it may call [Disk.PowerCut].
func (d *Disk) SetHook(hook func(Call) Fault) {
	if hook == nil {
		d.hook.Store(nil)
	} else {
		d.hook.Store(&hook)
	}
}

// ask calls the hook and waits for the delay that it returns.
func (d *Disk) ask(call Call) (fault Fault) {
	if hook := d.hook.Load(); hook != nil {
		if fault = (*hook)(call); fault.Delay > 0 {
			time.Sleep(fault.Delay)
		}
	}
	return fault
}

// do runs a call under the disk's mutex, unless the hook fails it.
func (d *Disk) do(call Call, run func() error) error {
	if fault := d.ask(call); fault.Err != nil {
		return fault.Err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return run()
}
