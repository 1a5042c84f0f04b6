package page

import "net/http"

// An Error is a failure that the user may read. A handler that returns one is answered with an error page, or with
// its JSON if the request accepts only application/json.
type Error struct {
	Status int    `json:"status"`
	Title  string `json:"title"`
	Text   string `json:"text,omitempty"` // what has happened
	Hint   string `json:"hint,omitempty"` // what to do next
	ID     string `json:"id,omitempty"`   // finds the refusal in the log
	Next   Link   `json:"-"`              // where to go on; the default is the start page
}

func (e *Error) Error() string { return e.Title + ": " + e.Text }

func (e Error) withID(id string) *Error {
	e.ID = id
	return &e
}

// A Mistake is a wrong value in a form. It is shown beside its field, and the form keeps what was entered.
type Mistake struct {
	Field string
	Text  string // whole sentences
}

func (m *Mistake) Error() string { return m.Text }

// In returns the text of the mistake if it is in the given field, and otherwise "". m may be nil.
func (m *Mistake) In(field string) string {
	if m == nil || m.Field != field {
		return ""
	}
	return m.Text
}

var (
	errNoPage = &Error{Status: http.StatusNotFound, Title: "There is no such page",
		Hint: "Check the address for a typing error."}
	errTooLarge = &Error{Status: http.StatusRequestEntityTooLarge, Title: "This form is too large",
		Text: "A form can have 64 KiB at most. Nothing was changed.", Hint: "Go back, and shorten what you entered."}
	errInternal = &Error{Status: http.StatusInternalServerError, Title: "Something went wrong",
		Hint: "Try again. The server's log has the cause."}
)

func invalid(text string) *Error {
	return &Error{Status: http.StatusBadRequest, Title: "This request is not valid", Text: text,
		Hint: "Nothing was changed. Go back, and correct it."}
}
