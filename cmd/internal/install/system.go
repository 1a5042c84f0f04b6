// Package install puts nodes and routine jobs on a host: their files, owners and modes, and their systemd units. Every
// installation can be repeated, and none replaces a key.
package install

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/manage/bundle"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/parse"
)

// account is a system user that the package has created.
type account struct{ uid, gid int }

// findAccount also checks that this process may hand files to the user.
func findAccount(name string) (a account, err error) {
	if os.Geteuid() != 0 {
		return a, fail.Usage("this command sets owners and starts a systemd unit, so it must run as root")
	}
	u, err := user.Lookup(name)
	if err != nil {
		return a, fail.NotFound("install the package of SealMQ first", "this host has no user %s", name)
	}
	if a.uid, err = strconv.Atoi(u.Uid); err == nil {
		a.gid, err = strconv.Atoi(u.Gid)
	}
	return a, err
}

// claimDir makes a directory private to the account. Package durable gives new files the owner of their directory.
func (a account) claimDir(dir string) error {
	if err := durable.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if err := os.Chown(dir, a.uid, a.gid); err != nil {
		return err
	}
	return os.Chmod(dir, 0o700)
}

// run runs a program, and returns its output.
func run(stdin []byte, program string, args ...string) ([]byte, error) {
	var stderr bytes.Buffer
	c := exec.Command(program, args...)
	c.Stdin, c.Stderr = bytes.NewReader(stdin), &stderr
	out, err := c.Output()
	if err != nil {
		return nil, fmt.Errorf("%s %s: %v: %s", program, strings.Join(args, " "), err, bytes.TrimSpace(stderr.Bytes()))
	}
	return out, nil
}

// controlUnit runs systemctl once with each list of arguments, after systemd has read the drop-ins of the unit.
func controlUnit(unit string, commands ...string) error {
	for _, command := range append([]string{"daemon-reload"}, commands...) {
		if _, err := run(nil, "systemctl", strings.Fields(command)...); err != nil {
			return fail.WithHint(err, "the files are in place. See journalctl -u %s, and run this command again", unit)
		}
	}
	return nil
}

func dropInFile(unit, name string) string {
	return filepath.Join("/etc/systemd/system", unit+".service.d", name+".conf")
}

// writeDropIn adds settings to a service.
func writeDropIn(unit, name string, settings ...string) error {
	path := dropInFile(unit, name)
	if err := durable.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	if err := durable.Replace(path, []byte("[Service]\n"+strings.Join(settings, "\n")+"\n")); err != nil {
		return err
	}
	return os.Chmod(path, 0o644)
}

// ReadHostSettings checks the values of --node-env and --allow-address, and reads the file of the former.
func ReadHostSettings(environment string, allow []string) (bundle.HostSettings, error) {
	variables, err := ReadEnvironment(environment)
	return bundle.HostSettings{Environment: variables, Allow: allow}, cmp.Or(err, checkRanges(allow))
}

var assignment = regexp.MustCompile(`^[A-Za-z_]\w*=[^\x00-\x08\x0a-\x1f\x{fffd}]*$`)

// trailingComment matches a comment after a value, which systemd would take for a part of the value.
var trailingComment = regexp.MustCompile(`^([^"']|"[^"]*"|'[^']*')*\s#`)

// endedValue matches an assignment after which systemd does not go on with the next line. It does so within quotes and
// after a backslash. A quote is an ordinary character once the value has an unquoted one.
var endedValue = regexp.MustCompile(`^\w+=(\s|"([^"\\]|\\.)*"|'[^']*')*(([^"'\s\\]|\\.)([^\\]|\\.)*)?$`)

// ReadEnvironment reads a file of NAME=value lines, and returns them in the form that systemd reads. Its errors show no
// value. The result is nil if path is empty.
func ReadEnvironment(path string) (lines []byte, err error) {
	if path == "" {
		return nil, nil
	}
	text, err := parse.SmallFile(path)
	if err != nil {
		return nil, fail.Usage("%s: %s", path, fail.FileReason(err))
	}
	for i, line := range strings.Split(string(text), "\n") {
		switch line = strings.TrimPrefix(strings.TrimSpace(line), "export "); {
		case strings.Contains(line, "\r"): // It would hide the variables behind a comment.
			return nil, fail.Usage("%s:%d: save the file with lines that end in LF or CRLF", path, i+1)
		case line == "" || line[0] == '#':
		case trailingComment.MatchString(line):
			return nil, fail.Usage("%s:%d: put the comment on its own line, or the value in quotes", path, i+1)
		case !assignment.MatchString(line):
			return nil, fail.Usage("%s:%d: expected NAME=value", path, i+1)
		case !endedValue.MatchString(line):
			return nil, fail.Usage("%s:%d: the value must end on its line: close its quote, or put a value that ends "+
				"with a backslash in single quotes", path, i+1)
		default:
			lines = append(lines, line+"\n"...)
		}
	}
	if lines == nil {
		return nil, fail.Usage("%s sets no variable", path)
	}
	return lines, nil
}

// ReadVariables returns the values in a file of NAME=value lines. Like systemd, it removes the quotes around them.
func ReadVariables(path string) (map[string][]byte, error) {
	lines, err := ReadEnvironment(path)
	variables := map[string][]byte{}
	for line := range strings.Lines(string(lines)) {
		name, value, _ := strings.Cut(line, "=")
		value = strings.TrimSpace(value)
		if n := len(value); n >= 2 && value[0] == value[n-1] && strings.Contains(`"'`, value[:1]) {
			value = value[1 : n-1]
		}
		variables[name] = []byte(value)
	}
	return variables, err
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}
