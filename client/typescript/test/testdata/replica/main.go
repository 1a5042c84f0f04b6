// Replica is a Go process that shares a storage with a Node.js client. The storage is a directory with a file for each
// name. It prints the pins and the tracked messages that it finds there, receives one message, and sends one.
//
//	replica CONTEXT IDENTITY DIRECTORY MAILBOX RECIPIENT
package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log"
	"os"
	"path/filepath"
	"time"

	"github.com/sealmq/sealmq/client"
)

// directory is a [client.Storage] for one process at a time. The version of a value is the value itself.
type directory string

func (d directory) Load(_ context.Context, name string) ([]byte, string, error) {
	value, err := os.ReadFile(filepath.Join(string(d), name))
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return value, string(value), err
}

func (d directory) Save(ctx context.Context, name string, value []byte, version string) (string, error) {
	if _, current, _ := d.Load(ctx, name); current != version {
		return "", client.ErrConflict
	}
	return string(value), os.WriteFile(filepath.Join(string(d), name), value, 0o600)
}

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}

func main() {
	ctx := context.Background()
	storage, mailbox, recipient := directory(os.Args[3]), os.Args[4], os.Args[5]
	o := client.FromContext(os.Args[1]).As(os.Args[2])
	o.Pins, o.KeyStore = must(client.PinsIn(storage)), client.KeyStoreIn(storage)
	c := must(client.Connect(ctx, o))
	defer c.Close()
	for _, pin := range must(o.Pins.List()) {
		fmt.Println("pin", pin.Name, pin.Blocked)
	}
	tracker := client.ReceiptTrackerIn(storage)
	for _, u := range must(tracker.Unconfirmed(ctx)) {
		fmt.Println("unconfirmed", u.Mailbox, u.Key)
	}
	m := must(c.Receive(ctx, mailbox, client.Wait(time.Minute)))[0]
	fmt.Println("received", string(m.Body))
	must(0, m.Ack(ctx))
	must(0, tracker.Expect(ctx, c, recipient, "from-go"))
	fmt.Println("sent", must(c.Send(ctx, recipient, []byte("from Go"), client.Key("from-go"))).ID)
}
