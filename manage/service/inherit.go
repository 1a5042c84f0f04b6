package service

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/envelope"
	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/org"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/rekey"
	"github.com/sealmq/sealmq/manage/renewal"
)

// origin has the credentials of a service in the cluster that it moves from. They are never changed.
type origin struct {
	path  string
	parts credentials.Files
	keys  publicKeys
}

// readOrigin reads the credentials of a service that moves here from another cluster. They must be complete, be for
// name, and have no interrupted rekey.
func readOrigin(path, name string) (o *origin, err error) {
	o = &origin{path: path}
	if o.parts, _, err = credentials.Read(path); err != nil {
		return nil, fail.Usage("--from: %v", err)
	}
	if err := o.parts.CheckComplete(); err != nil {
		return nil, fail.Usage("%s: %v", path, err)
	}
	if o.keys, err = readPublicKeys(o.parts); err != nil {
		return nil, err
	}
	if o.keys.name != name {
		return nil, fail.Usage("%s has the credentials of %q, not of %q", path, o.keys.name, name)
	}
	if part, _, _ := rekey.FindLaterKey(o.parts); part == credentials.NextIdentity {
		return nil, newInterruptedRekeyError(path)
	}
	return o, nil
}

// inheritIdentity gives a new file the identity of the credentials at a path, without saving it. An existing file must
// have that identity already.
func (f *File) inheritIdentity(path, name string) (*origin, error) {
	o, err := readOrigin(path, name)
	switch {
	case err != nil:
		return nil, err
	case len(f.Parts) == 0:
		return o, f.copyIdentity(o)
	case !slices.Contains(ca.ListIdentityKeys(f.Parts), o.keys.identity):
		return nil, f.newOccupiedError("another identity key than " + path)
	}
	return o, nil
}

// copyIdentity takes the identity keys and the pins, and creates a new TLS key with its request.
func (f *File) copyIdentity(o *origin) error {
	f.Parts = maps.Clone(o.parts)
	delete(f.Parts, credentials.Context)
	delete(f.Parts, credentials.CA)
	if credentials.HasState(o.path) {
		merged, err := editCopy(o.path, f.Parts, credentials.PinParts, o.mergeState)
		if err != nil {
			return err
		}
		f.Parts = merged
	}
	return f.replaceRequest(o.keys)
}

// mergeState adds the pins of the origin's state directory to those in dir.
func (o *origin) mergeState(dir string) error {
	file, fileErr := client.OpenPins(filepath.Join(dir, credentials.Pins))
	host, hostErr := client.OpenPins(filepath.Join(credentials.StateDir(o.path), credentials.Pins))
	if err := errors.Join(fileErr, hostErr); err != nil {
		return err
	}
	return file.MergeHost(host)
}

// checkTitled returns an error if a service that returns to its cluster owns a mailbox there without a title.
func (a *addition) checkTitled(ctx context.Context) error {
	if !a.Reissue {
		return nil
	}
	registered, err := a.organisation.Statements()
	if err != nil {
		return err
	}
	for box, err := range a.Client.Mailboxes(ctx, client.MailboxFilter{}) {
		if err != nil {
			return err
		}
		if box.Owner == a.Name && org.TitleOf(registered, a.Name, box.Name) == nil {
			return fail.Unfinished("run this command again with the service's --owns",
				"senders refuse the mailbox %s, because %s has no title for it", box.Name, a.Name)
		}
	}
	return nil
}

// signFormerKeys keeps the earlier mail of a rekeyed service open when it returns to a cluster with a new organisation.
// The cluster knows which of those keys were revoked.
func (a *addition) signFormerKeys(ctx context.Context) error {
	if !a.Reissue || a.From != "" || a.organisation == nil {
		return nil
	}
	_, err := renewal.GiveEarlierKeys(ctx, a.Client, a.organisation, ca.ListFormerKeys(a.file.Parts))
	return err
}

// adviseOnFormerKeys says how receivers open the mail that a moved service has sent with its former keys. The new
// organisation does not sign those, because it cannot know which of them were stolen.
func (a *addition) adviseOnFormerKeys() {
	_, present, _, _ := envelope.PublicIdentity(a.file.Parts[credentials.Identity])
	overlapEnds := map[[32]byte]time.Time{}
	for _, former := range ca.ListFormerKeys(a.file.Parts) {
		overlapEnds[former.Key] = former.Until
	}
	var commands []string
	for _, part := range slices.Sorted(maps.Keys(a.file.Parts)) {
		_, key, _, err := envelope.PublicIdentity(a.file.Parts[part])
		if !credentials.IsFormerKey(part) || err != nil {
			continue
		}
		command := fmt.Sprintf("sealmq --context RECEIVER trust allow-earlier %s %x", a.Name, key)
		if end, known := overlapEnds[key]; known && end.Before(time.Now()) {
			command += " --before " + end.UTC().Format(time.RFC3339)
		}
		commands = append(commands, command)
	}
	if len(commands) > 0 {
		a.Say("warning: this cluster's organisation has not signed the former keys of %s, so their waiting messages "+
			"will not open here. Run these commands for each receiver, which may be the service itself, and leave "+
			"out any key of a thief. The first pins the present key in place of any other, and is needed only "+
			"without a pin. If a successor was signed late, move --before to a day after that:\n"+
			"  sealmq --context RECEIVER trust add %[1]s %x\n  %s", a.Name, present, strings.Join(commands, "\n  "))
	}
}
