//go:build !linux

package process

func keepTieToParent() {}
