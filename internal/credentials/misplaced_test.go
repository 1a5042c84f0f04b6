package credentials

import (
	"encoding/base64"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestSecretsAreToldFromPaths(t *testing.T) {
	encode := func(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }
	text := string(Files{Identity: []byte(strings.Repeat("a key of some length", 20))}.Marshal())
	_, body, _ := strings.Cut(text, beginMarker)
	body, _, _ = strings.Cut(body, endMarker)
	key := "-----BEGIN PRIVATE KEY-----\nMIGHAgEAMBMGByqGSM49\n-----END PRIVATE KEY-----\n"
	age := "AGE-SECRET-KEY-1" + strings.Repeat("QPZRY9X8GF", 5)
	for _, prefix := range []string{"", "/home/ann/", "file:"} {
		for _, secret := range []string{
			text, encode(text), encode("\ufeff" + text), body, key, encode(key), age, strings.ToLower(age), encode(age),
			"whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw", "eyJhbGciOiJSUzI1NiJ9.eyJzdWIiOiJhIn0.c2ln",
		} {
			if CheckPath(prefix+secret) == nil {
				t.Errorf("%.40q is taken for a path", prefix+secret)
			}
		}
		for _, token := range []string{
			"N4ZQ7XK2MJ5WRT3BHD6YFCV2LA", strings.Repeat("9f3a", 16), "q0Zx/8Kd+Vn3RtYw1LpBe7HsUj5Ma2CfGi4ONo6TkXE=\n",
			"0b1f6a52-7c3e-4d09-9e21-5a8c4f7d3b60",
		} {
			err := CheckInputPath(prefix + token)
			if !errors.Is(err, fs.ErrNotExist) || CheckPath(prefix+token) != nil {
				t.Errorf("%q: got %v", prefix+token, err)
			}
		}
	}
	existing := filepath.Join(t.TempDir(), "N4ZQ7XK2MJ5WRT3BHD6YFCV2LA")
	if err := os.WriteFile(existing, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{
		existing, "", "shop.creds", "/var/run/secrets/SealMQ/shop/credentials", `C:\Users\Ann\SealMQ\shop`,
		"AGE-SECRET-KEY-of-ann.txt", strings.Repeat("directory/", 100) + "shop", "/tmp/tmp.Xy3KqLm9Zt/shop.creds",
	} {
		if err := CheckInputPath(path); err != nil {
			t.Errorf("%.40q: %v", path, err)
		}
	}
}
