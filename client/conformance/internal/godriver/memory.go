package godriver

import (
	"context"
	"sync"

	"github.com/sealmq/sealmq/client"
)

// memory is a [client.Storage] for a client without files. The version of a value is the value itself.
type memory struct {
	mu     sync.Mutex
	values map[string][]byte
}

func (m *memory) Load(_ context.Context, name string) ([]byte, string, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.values[name], string(m.values[name]), nil
}

func (m *memory) Save(_ context.Context, name string, value []byte, version string) (string, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if string(m.values[name]) != version {
		return "", client.ErrConflict
	}
	m.values[name] = value
	return string(value), nil
}
