package nodeconfig

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
)

// StoredCredential returns the path at which systemd keeps an encrypted credential.
func StoredCredential(name string) string { return filepath.Join("/etc/credstore.encrypted", name) }

// decrypted has the credentials that this process has decrypted, by name. The files exist only in its memory.
var decrypted = struct {
	sync.Mutex
	files map[string]*os.File
}{files: map[string]*os.File{}}

// credentialPath returns the path of a systemd credential. Outside the node's unit, root can decrypt a stored one, so
// that it can check and repair the node.
func credentialPath(name string) (string, error) {
	if dir := os.Getenv("CREDENTIALS_DIRECTORY"); dir != "" {
		return filepath.Join(dir, name), nil
	}
	decrypted.Lock()
	defer decrypted.Unlock()
	if decrypted.files[name] == nil {
		f, err := decryptCredential(name)
		if err != nil {
			return "", err
		}
		decrypted.files[name] = f
	}
	return "/proc/self/fd/" + strconv.Itoa(int(decrypted.files[name].Fd())), nil
}

// decryptCredential decrypts a stored systemd credential into a file in memory. Only root can do that.
func decryptCredential(name string) (*os.File, error) {
	if _, err := os.Stat(StoredCredential(name)); err != nil || os.Geteuid() != 0 {
		advice := ""
		if !os.IsNotExist(err) && os.Geteuid() != 0 {
			advice = ". If sealmq node install has created the key, run this command as root"
		}
		return nil, fmt.Errorf("%q needs $CREDENTIALS_DIRECTORY, which systemd sets for a unit with "+
			"LoadCredential=%s:PATH%s", "cred:"+name, name, advice)
	}
	f, err := createMemoryFile(name)
	if err != nil {
		return nil, err
	}
	c := exec.Command("systemd-creds", "decrypt", "--name="+name, StoredCredential(name), "-")
	c.Stdout = f
	if err := c.Run(); err != nil {
		f.Close()
		return nil, fmt.Errorf("systemd-creds cannot decrypt %s: %v", StoredCredential(name), err)
	}
	return f, nil
}

// ShareCredentials keeps the decrypted credentials readable for the user that this process is about to become.
func ShareCredentials(uid, gid int) error {
	decrypted.Lock()
	defer decrypted.Unlock()
	for _, f := range decrypted.files {
		if err := f.Chown(uid, gid); err != nil {
			return err
		}
	}
	return nil
}
