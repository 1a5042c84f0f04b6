package program

import "golang.org/x/sys/unix"

const getTerminalModes = unix.TCGETS
