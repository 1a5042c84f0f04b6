package token

import (
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

const other = "another-token-0123456789"

func TestRotation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		path := filepath.Join(t.TempDir(), "token")
		f, err := Open(path, slog.New(slog.NewTextHandler(&log, nil)))
		if err != nil {
			t.Fatal(err)
		}
		first := f.All()[0]
		for _, step := range []struct {
			content      string
			first, other bool
		}{
			{first, true, false},
			{"\ufeff" + first + "\r\n\r\n" + other + "\r\n", true, true},
			{other + "\n", false, true},
			{"short\n", false, false}, // a failed attempt to revoke must not leave the old token valid
			{"", false, false},
			{first, true, false},
		} {
			if err := os.WriteFile(path, []byte(step.content), 0o600); err != nil {
				t.Fatal(err)
			}
			time.Sleep(rereadAfter)
			if f.Valid(first) != step.first || f.Valid(other) != step.other || f.Valid("") || f.Valid(first[1:]) {
				t.Errorf("with %q, it accepts %q", step.content, f.All())
			}
		}
		os.Remove(path)
		if time.Sleep(rereadAfter); f.Valid(first) {
			t.Error("the token of a deleted file is accepted")
		}
		if text := log.String(); strings.Contains(text, first) || strings.Count(text, "no token is accepted") != 2 {
			t.Error(text)
		}
	})
}

func TestInvalidFiles(t *testing.T) {
	type file struct {
		content string
		mode    os.FileMode
	}
	files := []file{
		{"", 0o600}, {"tiny-secret", 0o600}, {other + " " + other, 0o600}, {strings.Repeat(other+"\n", 3), 0o600},
		{strings.Repeat(other, 1000), 0o600}, {other + "é", 0o600},
	}
	if runtime.GOOS != "windows" {
		files = append(files, file{other, 0o644})
	}
	for _, f := range files {
		path := filepath.Join(t.TempDir(), "token")
		if os.WriteFile(path, []byte(f.content), 0o600) != nil || os.Chmod(path, f.mode) != nil {
			t.Fatal("cannot write the file")
		}
		_, err := Open(path, slog.New(slog.DiscardHandler))
		if err == nil || f.content != "" && strings.Contains(err.Error(), f.content) {
			t.Errorf("%.40q with mode %o: %v", f.content, f.mode, err)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add(other + "\r\n" + other)
	f.Fuzz(func(t *testing.T, text string) {
		tokens, ok := Parse(text)
		for _, token := range tokens {
			if ok && (len(token) < MinLength || strings.ContainsAny(token, " \t\r\n") || len(tokens) > maxTokens) {
				t.Errorf("accepted %q", tokens)
			}
		}
	})
}

func TestLogOmitsAPathThatLooksLikeAToken(t *testing.T) {
	const name = "N4ZQ7XK2MJ5WRT3BHD6YFCV2LA"
	var log strings.Builder
	if _, err := Open(filepath.Join(t.TempDir(), name), slog.New(slog.NewTextHandler(&log, nil))); err != nil {
		t.Fatal(err)
	}
	if log.Len() == 0 || strings.Contains(log.String(), name) {
		t.Errorf("the log has: %s", &log)
	}
}
