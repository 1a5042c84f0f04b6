package sidecar

import (
	"net"
	"net/http"
	"time"
)

// ProgressWithin shortens the time that a slow client has.
func ProgressWithin(d time.Duration) func(*Config) { return func(c *Config) { c.progressWithin = d } }

// Serve serves a handler on another listener, with the limits of the APIs but fewer connections.
func (s *Sidecar) Serve(l net.Listener, h http.Handler, connections int) { s.serve(l, h, connections) }
