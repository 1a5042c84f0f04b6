package org

import (
	"cmp"
	"fmt"
	"strings"
)

// A cluster stores statements on shelves: each name has one, and all patterns share one.

const (
	// MaxShelfStatements limits the statements on a shelf.
	MaxShelfStatements = 1024
	// PatternShelf is the shelf of the titles for patterns.
	PatternShelf = ""

	// fullShelf begins the detail of a node's refusal. It must not change, because a full disk has the same code.
	fullShelf = "the cluster stores at most "
)

// Shelf returns the shelf on which a cluster stores a statement while it is current.
func (s *Statement) Shelf() string {
	if s.ForMany() {
		return PatternShelf
	}
	return s.Subject
}

// MaxTitles returns how many titles fit on a shelf beside its signed name.
func MaxTitles(shelf string) int {
	if shelf == PatternShelf {
		return MaxShelfStatements
	}
	return MaxShelfStatements - 1
}

// DescribeFullShelf returns the detail with which a node refuses a statement that does not fit on its shelf.
func DescribeFullShelf(shelf string) string {
	return fmt.Sprintf(fullShelf+"%d statements about %s", MaxShelfStatements, cmp.Or(shelf, "patterns"))
}

// IsFullShelf reports whether an error has the refusal of [DescribeFullShelf], which no retry cures. err may be nil.
func IsFullShelf(err error) bool { return err != nil && strings.Contains(err.Error(), fullShelf) }
