package ca

import (
	"errors"
	"fmt"

	"github.com/sealmq/sealmq/internal/org"
)

// ErrTooManyTitles means that a cluster cannot store a statement beside the titles of its subject.
var ErrTooManyTitles = errors.New("too many titles")

// NewTooManyTitlesError returns the refusal of a statement for a full shelf.
func NewTooManyTitlesError(shelf string) error {
	return &Error{Kind: Refused, Err: ErrTooManyTitles,
		Message: fmt.Sprintf("too many titles: %s, including signed names", org.DescribeFullShelf(shelf)),
		Hint: "replace some titles with one for a pattern. To remove titles, use sealmq org withdraw NAME PATTERN, " +
			"or sealmq service apply FILE --prune"}
}

// CheckRoom returns an error if the register would have more titles than a cluster stores, once a subject has those for
// some resources. o may be nil.
func (o *Organisation) CheckRoom(subject string, resources ...string) error {
	if !o.CanSign() || len(resources) == 0 {
		return nil
	}
	if o.titleCounts == nil {
		titles, _ := o.readStatements(signedTitles) // Renewals report a damaged file.
		o.titleCounts = map[string]int{}
		for _, title := range titles {
			o.titleCounts[title.Shelf()]++
		}
	}
	added := map[string]bool{}
	for _, resource := range resources {
		known, _ := o.Registered(&org.Statement{Kind: org.Title, Subject: subject, Resource: resource})
		if known == nil {
			added[resource] = true
		}
	}
	shelf := (&org.Statement{Subject: subject}).Shelf()
	if len(added) > 0 && o.titleCounts[shelf]+len(added) > org.MaxTitles(shelf) {
		return NewTooManyTitlesError(shelf)
	}
	return nil
}
