package client

import (
	"errors"
	"io/fs"
	"strings"
	"testing"
)

func TestErrorsShowNoSecretInPlaceOfAPath(t *testing.T) {
	const token = "q0Zx8KdVn3RtYw1LpBe7HsUj5Ma2CfGi4ONo6TkXE"
	for _, secret := range []string{token, strings.Repeat(token, 50), "-----BEGIN PRIVATE KEY-----\n" + token} {
		_, context := LoadContext(secret)
		_, identity := ReadIdentity(secret)
		_, _, _, public := PublicIdentity(secret)
		for _, err := range []error{context, identity, public} {
			if err == nil || strings.Contains(err.Error(), token[:12]) {
				t.Errorf("got %.200v", err)
			}
		}
	}
	_, err := ReadPassphrase("correct horse battery staple")
	if !errors.Is(err, fs.ErrNotExist) || strings.Contains(err.Error(), "horse") {
		t.Errorf("got %v", err)
	}
}
