package broker

import (
	"errors"
	"net"
	"syscall"

	"github.com/sealmq/sealmq/internal/sys/network"
)

// ListenError reports that the operating system does not let the node listen on an address. Unlike other configuration
// errors, it may be temporary. The command line exits with status 1.
type ListenError struct {
	ConfigError
	Taken bool // another program is listening on the address
	Late  bool // the address is not assigned to this host or does not resolve, which is common during boot
}

func (e *ListenError) Unwrap() error { return &e.ConfigError }

// bind listens on the address of a section of the configuration. Its error is a *ListenError.
func bind(section, address string) (net.Listener, error) {
	l, err := network.Listen(address)
	if err == nil {
		return l, nil
	}
	e := &ListenError{ConfigError: ConfigError{Option: section + ".listen", Reason: err.Error()}}
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		e.Taken, e.Reason = true, address+" is in use by another program"
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		e.Late, e.Reason = true, address+" is not an address of this host"
	case errors.As(err, new(*net.DNSError)):
		e.Late = true
	}
	return nil, e
}
