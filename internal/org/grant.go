package org

import "github.com/sealmq/sealmq/wire"

// CreatesMailboxes reports whether a grant with these actions lets its subject become an owner.
func CreatesMailboxes(actions wire.Actions) bool {
	return actions&(wire.ActionManage|wire.ActionAdmin) != 0
}
