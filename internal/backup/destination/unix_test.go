//go:build unix

package destination

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

func TestModesWhateverTheUmask(t *testing.T) {
	top := filepath.Join(t.TempDir(), "share")
	defer syscall.Umask(syscall.Umask(0o077))
	roundTrip(t, open(t, notes(t, filepath.Join(top, "backups"))), "a/b/c", 1)
	check(t, filepath.Walk(top, func(path string, info fs.FileInfo, err error) error {
		if err == nil && info.Mode() != 0o660 && info.Mode() != fs.ModeDir|fs.ModeSetgid|0o770 {
			t.Errorf("%s has mode %v", path, info.Mode())
		}
		return err
	}))
}

func TestFilesThatNeverEnd(t *testing.T) {
	pipe := filepath.Join(t.TempDir(), "pipe")
	check(t, syscall.Mkfifo(pipe, 0o600))
	for path, refusal := range map[string]string{"/dev/zero": " 2 MiB", pipe: pipe + " is "} {
		for _, variable := range []string{"AWS_CA_BUNDLE", "AWS_SHARED_CREDENTIALS_FILE", "AWS_CONFIG_FILE",
			"AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"} {
			t.Run(variable, func(t *testing.T) {
				_, address := fake(t)
				noKeysInEnvironment(t)
				_, endpoint, _ := strings.Cut(address, "=")
				t.Setenv("AWS_ENDPOINT_URL_STS", endpoint)
				t.Setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", endpoint)
				t.Setenv(variable, path)
				says(t, failure(Probe(t.Context(), address, "a")), refusal)
			})
		}
	}
	for _, path := range []string{"/dev/zero", pipe, pipe + ".missing", os.DevNull} {
		_, err := Open("s3://backups?endpoint=127.0.0.1:1&ca=" + path)
		is(t, err, ErrAuthority)
		says(t, err, path)
		says(t, err, "on this machine")
	}
}

func TestCredentialProcess(t *testing.T) {
	s, address := fake(t)
	noKeysInEnvironment(t)
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", os.DevNull)
	dir := t.TempDir()
	for _, name := range []string{"creds", "my creds"} {
		check(t, os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+
			`echo "{\"Version\":1,\"AccessKeyId\":\"k$#$1\",\"SecretAccessKey\":\"s\"}"`), 0o700))
	}
	runs := func(line string) {
		line = "[default]\ncredential_process = " + strings.ReplaceAll(line, "DIR", dir)
		check(t, os.WriteFile(os.Getenv("AWS_CONFIG_FILE"), []byte(line), 0o600))
	}
	for line, key := range map[string]string{
		`DIR/creds`: "k0", `"DIR/my creds"`: "k0", `DIR/my\ creds  a`: "k1a", `"DIR/my creds" 'a'"b" "c d" ""`: "k3ab",
	} {
		runs(line)
		takesOnly(s, key)
		lists(t, open(t, address), "")
	}
	for line, words := range map[string]string{
		`"DIR/creds hunter2`: "unclosed quote", `DIR/none hunter2`: "no such file", `false hunter2`: "exit status 1",
		`echo hunter2`: "does not print JSON", `yes hunter2`: "prints more than",
	} {
		runs(line)
		err := failure(open(t, address).List(t.Context(), ""))
		if says(t, err, words); strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%v repeats a secret", err)
		}
	}
}
