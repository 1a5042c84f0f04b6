package renewal

import "time"

// Report is the result of [Renewal.Run].
type Report struct {
	Selected int // the number of certificates that the run selected
	Items    []Item
	Done     int // the number of certificates that were handled without a failure
	Failed   []Failure
}

// Item is one certificate and the outcome of its renewal.
type Item struct {
	Name  string
	Files []string
	Until time.Time

	Renewed, Blocked, Retired bool

	Temporary   bool // it was not renewed because it was issued for less than the default period
	Unconfirmed bool // only the cluster had it, or its block has vanished, so an operator must confirm it
	Missing     bool // the name is a member or has grants or mailboxes, but has no known certificate
}

// Failure is the error for one certificate or principal.
type Failure struct {
	Name string
	Err  error
}

// addOutcome counts a success if err is nil, and otherwise records a failure under name.
func (r *Report) addOutcome(name string, err error) {
	if err == nil {
		r.Done++
		return
	}
	r.Failed = append(r.Failed, Failure{name, err})
}
