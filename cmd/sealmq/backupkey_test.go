package main

import (
	"crypto/rand"
	"strings"
	"testing"
)

func TestKeyFileWithoutEnd(t *testing.T) {
	if _, err := keyLines(rand.Reader); err == nil || !strings.Contains(err.Error(), "larger than 1 MiB") {
		t.Error(err)
	}
}

func TestSSHKeyIsNotTakenForAPath(t *testing.T) {
	if _, err := readRecipients([]string{"ssh-ed25519 AAAAC3Nza"}); err == nil ||
		!strings.Contains(err.Error(), "an SSH key") {
		t.Error(err)
	}
}
