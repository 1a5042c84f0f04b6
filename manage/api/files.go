package api

// Files is the result of a command that only writes local files.
type Files struct {
	Kind  string   `json:"kind"`
	Paths []string `json:"paths"`
}

// FilesOf lists the files and directories that a command has written.
func FilesOf(paths ...string) Files { return Files{"Files", append([]string{}, paths...)} }

func (d Files) Render(p *Page) {
	for _, path := range d.Paths {
		p.Line("wrote %s", path)
	}
}
