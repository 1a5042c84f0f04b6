package transport

import "reflect"

// Link gives package admin access to a client without adding to the client's exported methods. The client embeds it.
type Link struct {
	transport *Transport
	erased    func(name string, id [16]byte)
}

// linked returns the link itself. It lets [Follow] reach the link in the type that embeds it.
func (l *Link) linked() *Link { return l }

// NewLink returns the link to a client. erased is called with each mailbox that is erased through the link.
func NewLink(t *Transport, erased func(name string, id [16]byte)) Link { return Link{t, erased} }

// Linked is implemented only by types that embed a Link.
type Linked interface{ linked() *Link }

// Follow returns the arguments of NewLink. They are nil if c is nil or was never connected.
func Follow(c Linked) (t *Transport, erased func(name string, id [16]byte)) {
	if v := reflect.ValueOf(c); c == nil || v.Kind() == reflect.Pointer && v.IsNil() {
		return nil, nil
	}
	return c.linked().transport, c.linked().erased
}
