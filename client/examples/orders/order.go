package main

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sealmq/sealmq/client"
)

type event struct {
	Order string `json:"order"`
	Kind  string `json:"kind"`
}

// allowed lists the events that may follow each event. An order begins with "".
var allowed = map[string][]string{
	"":       {"create"},
	"create": {"pay", "cancel"},
	"pay":    {"ship", "cancel"},
}

// apply adds the event to the history of its order, which is a file with one event on each line. After an ordinary
// error, the event is retried. An event that can never be applied becomes a dead letter. In both cases, the later
// events of the order wait.
func (e event) apply(dir *os.Root) error {
	if !filepath.IsLocal(e.Order) || filepath.Base(e.Order) != e.Order {
		return client.NeverAgain(fmt.Errorf("invalid order number %q", e.Order))
	}
	text, err := dir.ReadFile(e.Order)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	history, last := strings.Fields(string(text)), ""
	if len(history) > 0 {
		last = history[len(history)-1]
	}
	switch {
	case slices.Contains(history, e.Kind):
		return nil // the last few events of an order may be repeated after a crash
	case !slices.Contains(allowed[last], e.Kind):
		return client.NeverAgain(fmt.Errorf("order %q: %q cannot follow %q", e.Order, e.Kind, last))
	}
	return replace(dir, e.Order, string(text)+e.Kind+"\n")
}

// replace writes a file atomically.
func replace(dir *os.Root, name, text string) error {
	partial := "." + rand.Text()
	f, err := dir.OpenFile(partial, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer dir.Remove(partial)
	_, err = f.WriteString(text)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	return dir.Rename(partial, name)
}
