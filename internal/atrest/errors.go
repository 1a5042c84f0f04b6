package atrest

import (
	"errors"
	"fmt"
)

var (
	// ErrDamaged means that bytes are not as they were sealed: changed, cut, moved, renamed or from another store.
	ErrDamaged = errors.New("sealed data is damaged")
	// ErrWrongKey means that the ring file is whole but was sealed for another root key.
	ErrWrongKey = errors.New("wrong root key")
	// ErrProvider means that the program that stands for a root key has failed. That says nothing about the ring file.
	ErrProvider = errors.New("the program failed")
	// ErrVersion means a format, suite or key derivation that this program does not know.
	ErrVersion = errors.New("unknown sealed format version")
)

func damaged(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrDamaged, fmt.Sprintf(format, args...))
}

func unknownVersion(what string, version byte) error {
	return fmt.Errorf("%w: %s %d", ErrVersion, what, version)
}
