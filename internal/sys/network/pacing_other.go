//go:build !linux

package network

func dontPace(uintptr) {}
