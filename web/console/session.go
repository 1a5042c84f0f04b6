package console

import (
	"strings"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/web/page"
)

// A Session is whoever has made a request.
type Session struct {
	Client *client.Client
	ID     string // tells the sessions of one principal apart
	Name   string // the principal
	Role   Role
	Issuer string // the principal that has vouched for the person, if that is known

	// SignInAgain is empty if the sign-in is recent enough to delete messages or change access. Otherwise it is the URL
	// of a page that asks for a new one, and then goes to the URL in its query parameter "next".
	SignInAgain string
	Links       []page.Link // stand below the name
	Inbox       bool        // the client has an identity, with which it can open and send messages
	Flags       []string    // follow "sealmq" in the command lines that are shown
	Release     func()      // if it is set, it is called when the request no longer needs the client
}

// owner returns the name under which the console remembers something for this session alone.
func (s *Session) owner() string { return s.Name + " " + s.ID }

// Role selects the pages and buttons that a session is offered.
type Role string

// The roles. The last three are those of services, in the local console.
const (
	Operator Role = "operator"
	Viewer   Role = "viewer"

	administrator Role = "service with admin permission"
	observer      Role = "may read the status"
	service       Role = "service"
)

// A right is what a page or an action needs.
type right string

const (
	anybody      right = ""
	readStatus   right = "status"
	readAccess   right = "access"
	readAccounts right = "accounts" // and the report
	manage       right = "manage"
	administer   right = "administer"
	operate      right = "operate"
	useInbox     right = "inbox"
)

func (s *Session) has(r right) bool {
	switch r {
	case readStatus:
		return s.has(readAccess) || s.Role == observer
	case readAccess:
		return s.has(administer) || s.Role == Viewer
	case readAccounts:
		return s.has(operate) || s.Role == Viewer
	case manage: // A service may own the mailbox or have a grant, which only the nodes know.
		return s.has(administer) || s.Inbox
	case administer:
		return s.has(operate) || s.Role == administrator
	case operate:
		return s.Role == Operator
	case useInbox:
		return s.Inbox
	}
	return r == anybody
}

// May tells templates whether the session has a right.
func (s *Session) May(r string) bool { return s.has(right(r)) }

var sections = []struct {
	text, path, icon string
	need             right
}{
	{"Overview", "/", "pulse", readStatus},
	{"Inbox", "/inbox", "inbox", useInbox},
	{"Mailboxes", "/mailboxes", "mail", anybody},
	{"Connections", "/connections", "plug", anybody},
	{"Nodes", "/nodes", "nodes", readStatus},
	{"Access", "/access", "key", readAccess},
	{"Backups", "/backups", "archive", readStatus},
	{"Audit log", "/audit", "list", readAccess},
	{"Security", "/report", "shield", readAccounts},
}

// Frame returns the console's frame, with the navigation that suits a session.
func Frame(r *page.Request, s *Session, title string) page.Frame {
	f := page.Frame{Title: title, User: s.Name, Role: string(s.Role), Account: s.Links,
		Styles: []string{"console.css"}, Scripts: []string{"console.js"}}
	for _, section := range sections {
		if url := r.Site.Link(section.path); s.has(section.need) {
			current := r.URL.Path == url || strings.HasPrefix(r.URL.Path, url+"/")
			f.Nav = append(f.Nav, page.Link{Text: section.text, URL: url, Icon: section.icon, Current: current})
		}
	}
	return f
}
