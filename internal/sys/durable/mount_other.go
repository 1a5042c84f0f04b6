//go:build !linux && !darwin

package durable

func mountedReadOnly(string) bool { return false }
