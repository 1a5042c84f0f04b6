package machine

import "testing"

func TestInvitationsEndWithTheirInviter(t *testing.T) {
	const root, ann = "operator/root", "person/ann"
	put := func(by string, action PersonAction, name string, role Role) *PersonPut {
		return &PersonPut{by, action, name, [8]byte{byte(action)}, 0, role, [32]byte{1}}
	}
	for loss, apply := range map[string]func(*controlHistory){
		"remove":  func(h *controlHistory) { h.apply(put(root, PersonRemove, "ann", RoleNone)) },
		"reset":   func(h *controlHistory) { h.apply(put(root, PersonReset, "ann", RoleNone)) },
		"demote":  func(h *controlHistory) { h.apply(put(root, PersonSet, "ann", RoleViewer)) },
		"restore": func(h *controlHistory) { h.apply(put(root, PersonRevoke, "ann", RoleNone)) },
		"block":   func(h *controlHistory) { h.apply(&Block{root, ann, 1}) },
	} {
		for _, level := range []uint8{levelInvitations - 1, levelInvitations} {
			h := newControlHistory(t)
			h.apply(&Raise{level})
			h.apply(put(root, PersonAdd, "ann", RoleOperator))
			h.apply(put(root, PersonAdd, "reset-by-ann", RoleOperator))
			h.apply(put(ann, PersonReset, "reset-by-ann", RoleNone))
			h.open()
			h.apply(put(ann, PersonAdd, "added-by-ann", RoleOperator))
			h.apply(put(ann, PersonAdd, "reset-by-root", RoleOperator))
			h.apply(put(root, PersonReset, "reset-by-root", RoleNone))
			apply(h)
			h.apply(put(ann, PersonAdd, "late", RoleOperator))
			released := level < levelInvitations
			for name, open := range map[string]bool{
				"added-by-ann": released, "reset-by-ann": released, "reset-by-root": true,
				"late": released || loss == "reset",
			} {
				p, exists := h.c.readPerson(name)
				if !exists || (p.InvitedUntilMillis != 0) != open || released && p.Inviter != "" {
					t.Errorf("%s at level %d: %s is %+v", loss, level, name, p)
				}
			}
		}
	}
}
