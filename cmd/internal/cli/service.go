package cli

import (
	"log/slog"

	"github.com/sealmq/sealmq/manage/fail"
)

// ServiceIdentityFile is [App.IdentityFile] for a command that runs a part of a service, such as "a sidecar". It
// refuses an operator, who can neither send nor receive.
func (a *App) ServiceIdentityFile(part string) (string, error) {
	file, c, err := a.IdentityFile()
	if err == nil && c != nil && c.Name.Principal() != c.Name.ID {
		return "", fail.WithHint(fail.Usage("%s is not a service, so it cannot have %s", c.Name.Principal(), part),
			"pass a service's credentials file with --context. To create one: "+
				"sealmq service add NAME --out NAME.creds")
	}
	return file, err
}

// LogLevel returns the level that --quiet and --verbose have chosen.
func (a *App) LogLevel() *slog.LevelVar {
	var level slog.LevelVar
	if a.Out.Verbose {
		level.Set(slog.LevelDebug)
	} else if a.Out.Quiet {
		level.Set(slog.LevelError)
	}
	return &level
}
