// Inbox gives each patient a mailbox of letters that can be read any number of times. A clinic sends the letters, and a
// portal, which owns the mailboxes, shows them.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"github.com/sealmq/sealmq/client"
)

const usage = `usage: inbox open PATIENT               create the inbox
       inbox send PATIENT SUBJECT       send standard input as a letter
       inbox list PATIENT               list new and read letters
       inbox show PATIENT NUMBER        print a letter, and change nothing
       inbox read PATIENT               print the new letters, and mark them as read
       inbox notify PATIENT FILE        announce each letter; FILE stores the position`

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, client.FromEnvironment(), os.Stdin, os.Stdout, os.Args[1:]...); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, o client.Options, stdin io.Reader, stdout io.Writer, args ...string) error {
	if len(args) < 2 {
		return errors.New(usage)
	}
	o.GiveUpRefused = time.Second // fail fast, because the command is interactive
	c, err := client.Connect(ctx, o)
	if err != nil {
		return err
	}
	defer c.Close()
	in := inbox{c, "inbox." + args[1], stdout}
	switch verb, rest := args[0], args[2:]; {
	case verb == "open" && len(rest) == 0:
		return in.open(ctx)
	case verb == "send" && len(rest) == 1:
		return in.send(ctx, rest[0], stdin)
	case verb == "list" && len(rest) == 0:
		return in.list(ctx)
	case verb == "show" && len(rest) == 1:
		number, err := strconv.ParseUint(rest[0], 10, 64)
		if err != nil || number == 0 {
			return fmt.Errorf("%q is not the number of a letter", rest[0])
		}
		return in.show(ctx, number)
	case verb == "read" && len(rest) == 0:
		return in.read(ctx)
	case verb == "notify" && len(rest) == 1:
		return in.notify(ctx, rest[0])
	}
	return errors.New(usage)
}
