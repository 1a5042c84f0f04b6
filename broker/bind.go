package broker

import (
	"context"
	"errors"
	"net"
	"syscall"

	"github.com/sealmq/sealmq/internal/loopback"
)

// ListenError says that the system does not let a node listen on an address. Unlike other errors about a setting, it
// may pass by itself. The command line exits with 1.
type ListenError struct {
	ConfigError
	Taken bool // another program listens there
	Late  bool // this host does not have the address, or cannot look its name up, as happens while it boots
}

func (e *ListenError) Unwrap() error { return &e.ConfigError }

// bind listens on the address of a section of the configuration. Its error is a *ListenError.
func bind(section, address string) (net.Listener, error) {
	config := net.ListenConfig{Control: loopback.Unpaced}
	l, err := config.Listen(context.Background(), "tcp", address)
	if err == nil {
		return l, nil
	}
	e := &ListenError{ConfigError: ConfigError{Option: section + ".listen", Reason: err.Error()}}
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		e.Taken, e.Reason = true, address+" is taken by another program"
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		e.Late, e.Reason = true, address+" is not an address of this host"
	case errors.As(err, new(*net.DNSError)):
		e.Late = true
	}
	return nil, e
}
