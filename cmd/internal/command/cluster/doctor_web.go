package cluster

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/process"
	"github.com/sealmq/sealmq/manage/doctor"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/parse"
	"github.com/sealmq/sealmq/web/webconfig"
)

// lookAtWebSettings adds the settings of sealmq-web and the modes of its secrets, which are the same for every user. It
// returns the configuration if its files remain to be checked.
func (e *examination) lookAtWebSettings(f *doctor.Facts) (*webconfig.Config, error) {
	if e.webConfig == "" {
		return nil, nil
	}
	text, err := parse.SmallFile(e.webConfig)
	if err != nil {
		return nil, fail.Usage("--web-config %s: %s", e.webConfig, fail.FileReason(err))
	}
	c, err := webconfig.Parse(e.webConfig, text)
	if err != nil {
		return nil, fail.Usage("--web-config %s: this is not a valid configuration of sealmq-web: %v", e.webConfig, err)
	}
	policy, _ := c.Policy() // Check reports its error.
	w := &doctor.Web{
		File: e.webConfig, Refusal: c.Check(), Exposed: slices.DeleteFunc(c.SecretPaths(), isPrivate),
		Mode: c.Mode, Skip: c.Skip, Proxies: policy.Proxies, RequireAuthTime: c.RequireAuthTime,
	}
	if p := c.Provider; p != nil {
		w.Provider = &doctor.WebProvider{RequireAMR: p.RequireAMR, RequireACR: p.RequireACR}
	}
	f.Web = w
	if w.Refusal != nil || len(w.Exposed) > 0 {
		return nil, nil
	}
	return c, nil
}

// groupRead is the only access that others may have to a secret, and only for some users and mounts.
const groupRead fs.FileMode = 0o040

// isPrivate reports whether a secret may be private enough for sealmq-web, depending on who runs it.
func isPrivate(path string) bool {
	info, err := os.Stat(path)
	return err != nil || !info.Mode().IsRegular() || !durable.Exposed(path, info) || info.Mode()&0o077 == groupRead
}

// lookAtWebFiles reads the files of sealmq-web as it does. It comes last, because root goes on as that program's user.
func (e *examination) lookAtWebFiles(f *doctor.Facts, c *webconfig.Config) {
	const subject = "the files of sealmq-web"
	mayExist := func(path string) bool {
		_, err := os.Stat(path)
		return !errors.Is(err, fs.ErrNotExist)
	}
	if !slices.ContainsFunc(c.SecretPaths(), mayExist) {
		f.Unchecked[subject] = "none of its secrets is here; run the command on its host"
		return
	}
	name, err := e.becomeWebUser(c)
	if err != nil {
		f.Unchecked[subject] = err.Error()
		return
	}
	_, err = parse.SmallFile(e.webConfig)
	if err == nil {
		_, err = c.ReadFiles()
	}
	switch {
	case err != nil && name != "":
		f.Web.Unusable = fmt.Errorf("as %s: %w", name, err)
	case errors.Is(err, fs.ErrPermission) && e.config != "": // Root has become the node's user.
		f.Unchecked[subject] = "the current user cannot read them; run the command as root, without --config"
	case errors.Is(err, fs.ErrPermission):
		f.Unchecked[subject] = "the current user cannot read them; run the command as root"
	default:
		f.Web.Unusable = err
	}
}

// becomeWebUser makes root the user who runs sealmq-web, and describes that user. It returns "" if the user stays.
func (e *examination) becomeWebUser(c *webconfig.Config) (description string, err error) {
	if os.Geteuid() != 0 {
		return "", nil
	}
	if u := e.findWebUnitUser(); u != nil {
		uid, _ := strconv.Atoi(u.Uid)
		gid, _ := strconv.Atoi(u.Gid)
		_, err := process.Become(uid, gid)
		return "the user " + u.Username, err
	}
	info, err := os.Stat(c.KeyFile)
	if err != nil {
		return "", nil // Reading the files reports it.
	}
	if uid, gid := process.Owner(info); uid == 0 && info.Mode()&groupRead != 0 {
		const imageUser = 65532 // A host has no such account, so it gets no other group.
		_, err := process.Become(imageUser, gid)
		return "a member of the group of " + c.KeyFile, err
	}
	return "", nil
}

// findWebUnitUser returns the user of the unit sealmq-web if that unit runs the file of --web-config, or else nil.
func (e *examination) findWebUnitUser() *user.User {
	path, _ := filepath.Abs(e.webConfig)
	unit, err := doctor.ReadUnit(e.root, "sealmq-web")
	if err != nil || !slices.Contains(strings.Fields(unit.Last("ExecStart")), path) {
		return nil
	}
	u, _ := user.Lookup(unit.Last("User"))
	return u
}
