package network

import "syscall"

// congestion is the one algorithm that every Linux has and lets every process choose. It sends without pacing.
const congestion = "reno"

func dontPace(fd uintptr) {
	// After an error the connection stays paced.
	_ = syscall.SetsockoptString(int(fd), syscall.IPPROTO_TCP, syscall.TCP_CONGESTION, congestion)
}
