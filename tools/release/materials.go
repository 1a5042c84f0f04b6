package main

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	cdx "github.com/CycloneDX/cyclonedx-go"
)

// billOfMaterials lists the modules that the linker has put into a program, in CycloneDX.
func billOfMaterials(info *debug.BuildInfo, version string, program []byte, date time.Time) ([]byte, error) {
	component := func(path, version string) cdx.Component {
		url := "pkg:golang/" + path + "@" + strings.ReplaceAll(version, "+", "%2B")
		return cdx.Component{Type: cdx.ComponentTypeLibrary, BOMRef: url, PackageURL: url, Name: path, Version: version}
	}
	self := component(info.Main.Path, info.Main.Version)
	self.Type, self.Version = cdx.ComponentTypeApplication, version // the URL keeps the version that Go can fetch
	self.Hashes = &[]cdx.Hash{{Algorithm: cdx.HashAlgoSHA256, Value: fmt.Sprintf("%x", sha256.Sum256(program))}}
	parts := []cdx.Component{component("stdlib", strings.TrimPrefix(info.GoVersion, "go"))}
	refs := []string{parts[0].BOMRef}
	for _, m := range info.Deps {
		if m.Replace != nil {
			m = m.Replace
		}
		part := component(m.Path, m.Version)
		part.Properties = &[]cdx.Property{{Name: "go.sum", Value: m.Sum}}
		parts, refs = append(parts, part), append(refs, part.BOMRef)
	}
	bill := cdx.NewBOM()
	bill.Metadata = &cdx.Metadata{Timestamp: date.UTC().Format(time.RFC3339), Component: &self}
	bill.Components, bill.Dependencies = &parts, &[]cdx.Dependency{{Ref: self.BOMRef, Dependencies: &refs}}
	var b bytes.Buffer
	err := cdx.NewBOMEncoder(&b, cdx.BOMFileFormatJSON).SetPretty(true).EncodeVersion(bill, cdx.SpecVersion1_6)
	return b.Bytes(), err
}

var licenseName = regexp.MustCompile(`(?i)^(licen[cs]e|copying|notice)`)

// licenses returns the licenses and notices of all that is in the programs: most of them have to go with every copy.
func licenses(builds []*debug.BuildInfo) (text []byte, err error) {
	var paths []string
	for _, info := range builds {
		for _, m := range info.Deps {
			paths = append(paths, m.Path)
		}
	}
	slices.Sort(paths)
	list := []string{"go", "list", "-m", "-f", "{{.Path}} {{.Version}}\t{{.Dir}}"}
	modules, err := output(repository, nil, append(list, slices.Compact(paths)...)...)
	if err != nil {
		return nil, err
	}
	goRoot, err := output(repository, nil, "go", "env", "GOROOT")
	if err != nil {
		return nil, err
	}
	text = []byte("SealMQ contains these Go modules, unchanged. The source of each is at the address that names it.\n")
	for line := range strings.Lines("go.dev " + builds[0].GoVersion + "\t" + goRoot + modules) {
		module, dir, _ := strings.Cut(strings.TrimSpace(line), "\t")
		entries, _ := os.ReadDir(dir)
		before := len(text)
		for _, e := range entries {
			if e.IsDir() || !licenseName.MatchString(e.Name()) {
				continue
			}
			b, err := os.ReadFile(filepath.Join(dir, e.Name()))
			if err != nil {
				return nil, err
			}
			text = fmt.Appendf(text, "\n==== %s: %s\n\n%s", module, e.Name(), b)
		}
		if len(text) == before {
			return nil, fmt.Errorf("%s has no license in %s", module, dir)
		}
	}
	return text, nil
}
