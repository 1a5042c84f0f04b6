package install

import (
	"cmp"
	"crypto/rand"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/sealmq/sealmq/internal/atrest"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/nodeconfig"
)

// The names of a new root key as a systemd credential, and as a file.
const rootCredential, rootKeyFile = "sealmq-root", "root.key"

// provideRootKey creates the root key of a new node, unless the operator has chosen one. It returns the configuration
// with that key, after a check that the key can be read.
func (n *Node) provideRootKey(config string) (_ string, err error) {
	source := cmp.Or(n.RootKey, os.Getenv("SEALMQ_ROOT_KEY"))
	if source == "" && strings.Contains(config, `root_key = "file:`+rootKeyFile+`"`) {
		if source, err = n.createRootKey(); err != nil {
			return "", err
		}
	}
	if source != "" {
		key, _ := nodeconfig.Lookup("root_key")
		if err := key.Check(source); err != nil {
			return "", fail.Usage("--root-key %v", err)
		}
		config = withSetting(config, "root_key", source)
	}
	draft := n.path(".config.toml")
	defer os.Remove(draft)
	if err := durable.Replace(draft, []byte(config)); err != nil {
		return "", err
	}
	c, err := nodeconfig.Read(draft, nil, nil)
	if err != nil {
		return "", err
	}
	if _, err := atrest.OpenRoot(c.RootKey("root_key")); err != nil {
		return "", fail.Usage("the root key cannot be used: %v", err)
	}
	return config, nil
}

// createRootKey returns the setting for a new root key, or for the one that an interrupted installation has left.
func (n *Node) createRootKey() (source string, err error) {
	if kind := n.Bundle.RootKeyKind; kind != "" {
		return "", fail.Usage("the other nodes have a root key of the kind %q: name this node's with --root-key", kind)
	}
	key := make([]byte, 32)
	rand.Read(key)
	defer clear(key)
	if n.Dir == "" {
		if _, err := exec.LookPath("systemd-creds"); err == nil {
			return "cred:" + rootCredential, encryptCredential(rootCredential, key, n.Say)
		}
		n.Say("warning: this host has no systemd-creds, so only its file mode protects %s", n.path(rootKeyFile))
	}
	if !exists(n.path(rootKeyFile)) {
		err = durable.ReplaceAlone(n.path(rootKeyFile), key)
	}
	return "file:" + rootKeyFile, err
}

// encryptCredential stores a secret under the host's key, and under its TPM if it has one. It binds the secret to no
// PCR, because an update of the firmware would otherwise lock all nodes out.
func encryptCredential(name string, secret []byte, say func(format string, args ...any)) error {
	path := nodeconfig.StoredCredential(name)
	if exists(path) {
		return nil
	}
	sealed, err := run(secret, "systemd-creds", "encrypt", "--name="+name, "--tpm2-pcrs=", "-", "-")
	if err != nil {
		return fail.WithHint(err, "use another kind of root key. sealmq node install takes one with --root-key")
	}
	if nodeconfig.ParseProtection(sealed) == nodeconfig.ByHostKey {
		say("warning: no TPM protects the root key, so a copy of the system disk reveals it. Keep the data on " +
			"another disk")
	}
	if err := durable.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return durable.ReplaceAlone(path, sealed)
}

// credentialName matches the names that are safe in a path and in a unit.
var credentialName = regexp.MustCompile(`^[a-zA-Z0-9][\w-]{0,63}$`)

// CreateCredential stores a new root key as an encrypted credential, which the node gets at its next start.
func CreateCredential(name string, say func(format string, args ...any)) error {
	if !credentialName.MatchString(name) {
		return fail.Usage("%q: the name of a credential has up to 64 letters, digits, '-' and '_'", name)
	}
	if _, err := findAccount(nodeUnit); err != nil {
		return err
	}
	for _, path := range []string{nodeconfig.StoredCredential(name), dropInFile(nodeUnit, name)} {
		if exists(path) {
			return fail.Exists(path+" already exists", "choose another name: the node may need that file")
		}
	}
	key := make([]byte, 32)
	rand.Read(key)
	defer clear(key)
	if err := encryptCredential(name, key, say); err != nil {
		return err
	}
	if err := loadCredential(name); err != nil {
		return err
	}
	_, err := run(nil, "systemctl", "daemon-reload")
	return err
}

// loadCredential makes systemd give the node a stored credential, if there is one of that name.
//
// A rotation ends with the removal of the file, and systemd refuses to start a unit whose credential has neither a file
// nor a default. The default is too short for a key or a passphrase. ImportCredential= would need systemd 254.
func loadCredential(name string) error {
	path := nodeconfig.StoredCredential(name)
	if name == "" || !exists(path) {
		return nil
	}
	stored := name + nodeconfig.StoredSuffix
	return writeDropIn(nodeUnit, name,
		"LoadCredentialEncrypted="+name+":"+path, "SetCredential="+name+":none",
		"LoadCredential="+stored+":"+path, "SetCredential="+stored+":none")
}
