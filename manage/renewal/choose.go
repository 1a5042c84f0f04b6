package renewal

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/sealmq/sealmq/internal/credentials"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/shell"
	"github.com/sealmq/sealmq/manage/ca"
)

// chooseCertificates returns the certificates that the arguments name, or all if there are none. Then it notes what it
// cannot read.
func (r *Renewal) chooseCertificates(args []string) (chosen []*ca.Certificate, err error) {
	if len(args) == 0 {
		for _, err := range r.register.Unread {
			r.report.addOutcome("unreadable", err)
		}
		forgotten := func(c *ca.Certificate) bool { return c.Retired && len(c.Files) == 0 }
		return slices.DeleteFunc(r.register.All(), forgotten), nil
	}
	seen := map[[32]byte]bool{}
	for _, arg := range args {
		find := r.chooseByName
		if strings.HasSuffix(arg, ".crt") || r.isCredentialsFile(arg) {
			find = r.chooseByFile
		}
		some, err := find(arg)
		if err != nil {
			return nil, err
		}
		for _, c := range some {
			if r.Retire && c.Name.Role == pki.Node {
				return nil, newRefusal("%s: the certificate of a node cannot be retired", arg)
			}
			if !seen[c.Key()] {
				chosen = append(chosen, c)
			}
			seen[c.Key()] = true
		}
	}
	return chosen, nil
}

// chooseByFile returns the certificate in a file. Naming its file confirms a certificate, even one that was retired.
// Naming the note of its block confirms that the block has ended.
func (r *Renewal) chooseByFile(file string) ([]*ca.Certificate, error) {
	c, err := r.readCertificate(file)
	if err != nil {
		return nil, err
	}
	known := r.register.ForKey(c.Certificate)
	if known == nil {
		return []*ca.Certificate{&c}, nil
	}
	if !r.Retire && isSameFile(file, known.BlockNote(r.CA)) {
		known.Found, known.Retired, known.Blocked = false, false, false // Its renewal deletes the note.
		return []*ca.Certificate{known}, nil
	}
	if r.Retire || isSameFile(file, known.Copy) {
		known.Found, known.Retired = false, false
		return []*ca.Certificate{known}, nil
	}
	if known.Retired {
		r.Say("this certificate of %s was retired; it will be renewed again from now on", c.Name.Principal())
	}
	c.Blocked = known.Blocked && (r.surveyed == nil || !c.Issued.After(known.Issued))
	if known.Issued.After(c.Issued) && !known.Found { // A holder with read-only files keeps its first certificate.
		c.Certificate = c.AsUnattended(known.IsUnattended())
	}
	known.Retired = false
	if slices.Contains(known.Files, file) {
		c.Files = nil
	}
	c.Files = append(c.Files, known.Files...)
	return []*ca.Certificate{&c}, nil
}

// chooseByName returns the certificates of a principal or a node. A name confirms a certificate if it can mean only
// that one.
func (r *Renewal) chooseByName(name string) (some []*ca.Certificate, err error) {
	all := r.register.Of(name)
	if !r.Retire {
		all = slices.Concat(all, r.register.Of(string(pki.Node)+"/"+name))
	}
	var files []string
	for _, c := range all {
		if c.Retired || c.Found && r.NewKeys && len(all) > 1 {
			continue
		}
		c.Found = c.Found && (c.Blocked || r.register.HasRival(c))
		some = append(some, c)
		files = append(files, fmt.Sprintf("%s (until %s)", cmp.Or(c.Copy, strings.Join(c.Files, " ")),
			c.Until.UTC().Format(time.DateOnly)))
	}
	switch {
	case len(all) == 0:
		return nil, &ca.Error{Kind: ca.NotFound, Message: "the CA directory has no certificate of " + name,
			Hint: "copy the certificate file or the credentials from its host, and pass that file as the argument"}
	case len(some) == 0 && r.Retire:
		return all, nil
	case len(some) == 0:
		return nil, &ca.Error{Kind: ca.NotFound, Message: fmt.Sprintf("the certificate of %s is retired", name),
			Hint: "to renew it anyway, pass its file: " + all[len(all)-1].Copy}
	case len(some) > 1 && r.Retire:
		return nil, newRefusal("%s has several keys. Pass the file of each certificate to retire:\n%s", name,
			strings.Join(files, "\n"))
	}
	return some, nil
}

// isCredentialsFile reports whether an argument is a credentials file. A known name wins over a file of that name.
func (r *Renewal) isCredentialsFile(arg string) bool {
	return r.register.Of(arg) == nil && r.register.Of(string(pki.Node)+"/"+arg) == nil && credentials.AreAt(arg)
}

// readCertificate reads a certificate or a credentials file. A renewal does not write to the latter.
func (r *Renewal) readCertificate(file string) (c ca.Certificate, err error) {
	if !credentials.AreAt(file) {
		return ca.ReadCertificate(file)
	}
	if r.NewKeys {
		return c, newRefusal("--new-keys cannot change a credentials file: see sealmq service update --help")
	}
	parts, _, err := credentials.Read(file)
	if err != nil {
		return c, newRefusal("%v", err)
	}
	if c.Certificate, err = pki.ParseCertificate(parts[credentials.Certificate]); err != nil {
		return c, newRefusal("%s has no certificate", file)
	}
	if !r.Retire {
		if err := r.signer.NoteSuccessorIn(parts); err != nil {
			return c, err
		}
		r.Say("%s stays unchanged, and its holder fetches renewals. To put one into the file: "+
			"sealmq service update %s", file, shell.Quote(file))
	}
	return c, nil
}
