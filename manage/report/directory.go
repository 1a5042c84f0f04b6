package report

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/textfile"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/parse"
)

// Directory is the path of a directory of reports. Each report has its time in its name, and none is ever replaced.
type Directory string

// Saved is a report with the file of its JSON form.
type Saved struct {
	Report
	Path string
	Hash [32]byte // the SHA-256 of the file
}

func (s *Saved) name() string { return filepath.Base(s.Path) }

// HTMLPath returns the path of the report's page.
func (s *Saved) HTMLPath() string { return pagePath(s.Path) }

// pagePath returns the path of the HTML page that belongs to a report's JSON file.
func pagePath(jsonPath string) string { return strings.TrimSuffix(jsonPath, ".json") + ".html" }

const (
	timeInName = "20060102T150405.000Z"
	// mostBytes is several times the size of a report with the most grants and blocks that a cluster can have.
	mostBytes = 256 << 20
)

var reportName = regexp.MustCompile(`^report-\d{8}T\d{6}\.\d{3}Z\.json$`)

// Newest returns the path of the newest report, or "" if there is none.
func (d Directory) Newest() (path string, _ error) {
	entries, err := os.ReadDir(string(d))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", fail.Usage("cannot read the directory %s: %s", d, fail.FileReason(err))
	}
	for _, e := range entries {
		if reportName.MatchString(e.Name()) {
			path = filepath.Join(string(d), e.Name())
		}
	}
	return path, nil
}

// readFile returns the bytes of a report's file. They are not decoded, because the audit log has their hash.
func readFile(path string) ([]byte, error) {
	file, _, err := parse.OpenRegular(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return textfile.ReadBytes(path, file, mostBytes)
}

// Find loads the report that either of its files names, or the newest one of a directory.
func Find(path string) (*Saved, error) {
	if info, err := os.Stat(path); err != nil || !info.IsDir() {
		if stem, isPage := strings.CutSuffix(path, ".html"); isPage {
			path = stem + ".json"
		}
		return Load(path)
	}
	newest, err := Directory(path).Newest()
	if newest == "" {
		return nil, cmp.Or(err, fail.Usage("there is no report in %s", path))
	}
	return Load(newest)
}

// Load reads the JSON form of a report.
func Load(path string) (*Saved, error) {
	content, err := readFile(path)
	if err != nil {
		return nil, fail.Usage("cannot read the report %s: %s", path, fail.FileReason(err))
	}
	s := &Saved{Path: path, Hash: sha256.Sum256(content)}
	problem := ""
	if err := json.Unmarshal(content, &s.Report); s.Kind == kind && s.Version > version {
		problem = "is from a newer version of SealMQ"
	} else if err != nil || s.Kind != kind {
		problem = "is damaged, or is not the JSON form of a report"
	} else {
		return s, nil
	}
	return nil, newDamagedError(
		"use the original file. To create a report, you can name an earlier one with --previous",
		"%s %s", path, problem)
}

// Save writes a report. The JSON file comes last, so that an interrupted report does not count as the previous one.
func (d Directory) Save(r *Report) (*Saved, error) {
	name := "report-" + time.Time(r.At).UTC().Format(timeInName) + ".json"
	s := &Saved{Report: *r, Path: filepath.Join(string(d), name)}
	rand.Read(s.Hash[:]) // This holds the place of the hash, which no other text of the page can then contain.
	draft, err := s.renderPage()
	if err != nil {
		return nil, err
	}
	s.PageHash = s.pageDigest(draft)
	content, err := json.MarshalIndent(s.Report, "", "  ")
	if err != nil {
		return nil, err
	}
	content = append(content, '\n')
	s.Hash = sha256.Sum256(content)
	page, err := s.renderPage()
	if err == nil {
		err = os.MkdirAll(string(d), 0o700)
	}
	if err == nil {
		err = durable.Create(s.HTMLPath(), page, 0o600)
	}
	if err == nil {
		err = durable.Create(s.Path, content, 0o600)
	}
	if err != nil {
		return nil, fmt.Errorf("writing the report: %w", err)
	}
	return s, nil
}
