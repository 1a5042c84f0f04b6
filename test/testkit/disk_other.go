//go:build !linux

package testkit

// CutPower skips the test: it can cut the power on Linux only.
func (d *Disk) CutPower() { CannotRun(d.t, "power cuts need Linux") }
