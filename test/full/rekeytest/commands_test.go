package rekeytest

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/manage/rekey"
	"github.com/sealmq/sealmq/manage/service"
)

// A command is one that changes an identity.
type command string

const (
	prepare   command = "prepare" // id rekey --prepare
	switchKey command = "switch"  // id rekey --switch
	rekeyNow  command = "rekey"   // id rekey
	update    command = "update"  // service update
	newTLSKey command = "new-key" // service update --new-key
	stolen    command = "stolen"  // service update --stolen
	reclaim   command = "reclaim" // mailbox reclaim
	move      command = "move"    // service add --from, export and import

	rekeyDirectory command = "directory" // id rekey for an identity's directory, and then id pack
)

func (p *process) say(format string, args ...any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.said = append(p.said, fmt.Sprintf(format, args...))
}

// execute does what the command line does for a command.
func (p *process) execute(ctx context.Context, c command) error {
	s := p.site
	o := s.optionsOf(ownFile)
	o.OnEvent = func(e client.Event) {
		if e.Kind == client.EventWarning {
			p.say("warning: %v", e.Err)
		}
	}
	switch c {
	case reclaim:
		return withClient(ctx, o, func(own *client.Client) error {
			_, err := own.ReclaimMailboxesWith(ctx, client.RekeyOptions{AtOnce: s.atOnce})
			return err
		})
	case rekeyDirectory:
		dir := s.path(ownDirectory)
		o = client.FromContext(filepath.Join(dir, credentials.Context))
		_, err := rekey.ReplaceIn(ctx, dir, o, client.RekeyOptions{AtOnce: s.atOnce})
		return err
	case move:
		return s.loadCargo(ctx)
	}
	f, err := service.Open(s.path(ownFile))
	if err != nil {
		return err
	}
	defer f.Close()
	f.Transfer.AtOnce = s.atOnce
	switch c {
	case prepare:
		return f.PrepareRekey()
	case switchKey:
		_, err = f.SwitchKey(ctx, o)
		return err
	case rekeyNow:
		_, err = f.Rekey(ctx, o)
		return err
	}
	if err := f.AddFormerKeys(s.otherCopies); err != nil {
		return err
	}
	return withClient(ctx, s.world.Identity("admin").Options(), func(operator *client.Client) error {
		u := service.Update{File: f, Say: p.say}
		if c != stolen {
			return u.FromCA(ctx, s.ca, operator, c == newTLSKey)
		}
		return u.ReplaceStolen(ctx, s.ca, operator, func(o client.Options) (*client.Client, error) {
			if s.outOfReach {
				return nil, errors.New("the CA machine cannot connect as a service")
			}
			return client.Connect(ctx, o)
		})
	})
}

func withClient(ctx context.Context, o client.Options, do func(*client.Client) error) error {
	c, err := client.Connect(ctx, o)
	if err != nil {
		return err
	}
	defer c.Close()
	return do(c)
}
