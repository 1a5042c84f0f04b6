package textfile

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

func TestFileIsTheSameTextHoweverItIsSaved(t *testing.T) {
	const want = "ä\n🦭"
	for _, raw := range []string{
		want, mark + want, mark + "ä\n" + mark + "🦭",
		"\xff\xfe\xe4\x00\n\x00\x3e\xd8\xad\xdd", "\xfe\xff\x00\xe4\x00\n\xd8\x3e\xdd\xad",
	} {
		if got, err := Read("f", strings.NewReader(raw), MaxBytes); string(got) != want {
			t.Errorf("%q: got %q, %v", raw, got, err)
		}
	}
}

func TestFileThatIsNotTextIsRefusedWithItsLine(t *testing.T) {
	for raw, line := range map[string]int{
		"secret\nb\xe4r":                    2, // Windows-1252
		mark + "secret\nb\xe4r":             2,
		"s\x00e\x00":                        1, // UTF-16 without a mark
		"secret\n\n\xff\xfea\x00":           3, // appended by PowerShell
		"\xff\xfe\x00\x00s\x00\x00\x00":     1, // UTF-32
		"\x00\x00\xfe\xff\x00\x00\x00s\x00": 1,
	} {
		_, err := Decode("f", []byte(raw))
		if e, is := errors.AsType[*Error](err); !is || *e != (Error{"f", line, notText}) {
			t.Errorf("%q: %v", raw, err)
		}
	}
}

func TestLimitIsExact(t *testing.T) {
	path := filepath.Join(t.TempDir(), "f")
	for size, fits := range map[int]bool{1024: true, 1025: false} {
		text := strings.Repeat("a", size)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		_, ofFile := ReadFile(path, 1024)
		_, ofStream := Read("stdin", strings.NewReader(text), 1024)
		if (ofFile == nil) != fits || (ofStream == nil) != fits {
			t.Errorf("%d bytes: %v, %v", size, ofFile, ofStream)
		}
	}
}

func TestHugeFileIsRefusedBeforeItIsRead(t *testing.T) {
	const limit = 64 << 20
	path := filepath.Join(t.TempDir(), "f")
	if err := errors.Join(os.WriteFile(path, nil, 0o600), os.Truncate(path, limit+1)); err != nil {
		t.Fatal(err)
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, err := ReadFile(path, limit)
	runtime.ReadMemStats(&after)
	took := after.TotalAlloc - before.TotalAlloc
	if err == nil || !strings.Contains(err.Error(), path+": the file is larger than 64 MiB") || took > 1<<20 {
		t.Errorf("took %d bytes: %v", took, err)
	}
}
