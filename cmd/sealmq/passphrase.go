package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/sealmq/sealmq/client"
)

const idPassphraseHelp = `Seals the private keys of an identity under a passphrase: the one that signs and seals
messages, its former ones, and those of its mailboxes. Whoever copies the files can then
read nothing without the passphrase. With --remove, the keys are stored in the clear again.

Commands ask for the passphrase. Services, and commands without a terminal, read it from
the file that $SEALMQ_PASSPHRASE_FILE names, such as a credential of systemd. Programs
of older versions cannot use the identity then: upgrade them first. A receiver with another
identity, which has a copy of the keyring directory, cannot open it any more.

The key of the certificate stays as it is: it opens no message. There is no way back
from a forgotten passphrase but a copy of the identity from before.`

func (i *idCommand) passphrase() *cobra.Command {
	var remove bool
	var file string
	c := &cobra.Command{
		Use: "passphrase [NAME]", Short: "Seal an identity's private keys under a passphrase, or change it",
		Long: idPassphraseHelp, Args: cobra.MaximumNArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			dir, err := i.named(args)
			if err != nil {
				return err
			}
			if _, err := readIdentity(dir); err != nil {
				return err
			}
			if remove && file != "" {
				return usage("--remove and --new exclude each other")
			}
			if remove {
				err = client.RemovePassphrase(dir, askPassphrase())
			} else {
				var next []byte
				if next, err = newPassphrase(file); err == nil {
					err = client.SetPassphrase(dir, askPassphrase(), next)
				}
			}
			if err != nil {
				return err
			}
			d, err := readIdentity(dir)
			if err != nil {
				return err
			}
			if d.Passphrase {
				i.out.say("services that act as %s need $%s from their next start on", d.Name, client.PassphraseFile)
			}
			return i.out.document(d)
		},
	}
	c.Flags().BoolVar(&remove, "remove", false, "store the private keys in the clear")
	c.Flags().StringVar(&file, "new", "", "read the new passphrase from `FILE` instead of the terminal")
	return c
}

// newPassphrase reads a new passphrase from a file or, if there is none, from the terminal.
func newPassphrase(file string) ([]byte, error) {
	if file != "" {
		return client.ReadPassphrase(file)
	}
	terminal := openTerminal()
	if terminal == nil {
		return nil, usage("no terminal to ask for a passphrase: name a file that has it with --new FILE")
	}
	defer terminal.Close()
	first, err := ask(terminal, "new passphrase: ")
	if err != nil {
		return nil, err
	}
	second, err := ask(terminal, "again: ")
	if err == nil && !bytes.Equal(first, second) {
		err = usage("the two passphrases differ: nothing has changed")
	}
	return first, err
}

// askPassphrase returns a function that asks for the passphrase of an identity, or nil if a file has it or there is no
// terminal.
func askPassphrase() func() ([]byte, error) {
	if os.Getenv(client.PassphraseFile) != "" {
		return nil
	}
	terminal := openTerminal()
	if terminal == nil {
		return nil
	}
	return func() ([]byte, error) { return ask(terminal, "passphrase of the identity: ") }
}

// openTerminal returns the terminal of this process, or nil. Standard input may have the body of a message.
func openTerminal() *os.File {
	f, err := os.OpenFile("/dev/tty", os.O_RDWR, 0)
	if err != nil {
		return nil
	}
	return f
}

// ask reads a line from the terminal that nobody sees. An interrupt ends the program and leaves the terminal as it was.
func ask(terminal *os.File, prompt string) ([]byte, error) {
	fmt.Fprint(terminal, prompt)
	defer fmt.Fprintln(terminal)
	fd := int(terminal.Fd())
	if before, err := term.GetState(fd); err == nil {
		interrupted, answered := make(chan os.Signal, 1), make(chan struct{})
		signal.Notify(interrupted, os.Interrupt, syscall.SIGTERM)
		defer signal.Stop(interrupted)
		defer close(answered)
		go func() {
			select {
			case <-interrupted:
				term.Restore(fd, before)
				fmt.Fprintln(terminal)
				os.Exit(exitFailure)
			case <-answered:
			}
		}()
	}
	b, err := term.ReadPassword(fd)
	if err != nil {
		return nil, errors.New("no passphrase came from the terminal")
	}
	return b, nil
}
