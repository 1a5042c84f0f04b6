//go:build !linux

package program

// HideProcess does nothing. Only Linux lets a process hide its environment from other processes of its user.
func HideProcess() error { return nil }
