package nodeconfig

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"runtime/debug"
	"syscall"
	"time"

	"github.com/sealmq/sealmq/broker"
	"github.com/sealmq/sealmq/internal/signing"
	"github.com/sealmq/sealmq/internal/sys/process"
	"github.com/sealmq/sealmq/wire"
)

// posture collects the results of security checks.
type posture struct{ wire.Posture }

// noteRisk records that a risk was checked, and whether it was found. It does nothing unless known is true.
func (p *posture) noteRisk(risk wire.Risks, found, known bool) {
	if !known {
		return
	}
	if p.Checked |= risk; found {
		p.Found |= risk
	}
}

// postureWithin is how long the checks may take. "sealmq status" waits for them, also when a mount hangs.
const postureWithin = time.Second

// Posture returns a function that checks the security of the configuration, of its files and of this process, which
// must be the node.
func (c *Config) Posture() func() wire.Posture { return limitCheckTime(c.checkPosture) }

// limitCheckTime wraps a check of the posture so that only one runs at a time. If that takes too long, the wrapper
// reports nothing as checked.
func limitCheckTime(check func() wire.Posture) func() wire.Posture {
	running := make(chan struct{}, 1)
	return func() wire.Posture {
		result, late := make(chan wire.Posture, 1), time.After(postureWithin)
		for start := running; ; start = nil {
			select {
			case start <- struct{}{}:
				go func() {
					result <- check()
					<-running
				}()
			case p := <-result:
				return p
			case <-late:
				return wire.Posture{}
			}
		}
	}
}

// checkPosture checks the configuration and the host for the security risks that a node reports to the doctor.
func (c *Config) checkPosture() wire.Posture {
	o, p := c.Options(), posture{}
	p.noteRisk(wire.RiskClassicalClients, o.ClassicalClients, true)
	p.noteRisk(wire.RiskNamesInLog, o.LogNames, true)
	for risk, l := range map[wire.Risks]broker.Listen{
		wire.RiskClientOpen: o.Client, wire.RiskPeerOpen: o.Peer, wire.RiskOperatorOpen: o.Operator,
	} {
		p.noteRisk(risk, isReachable(l.Address) && (len(l.Ingress.Allow) == 0 || l.Ingress.Allow.HasAll()), true)
		p.noteRisk(wire.RiskAnyProxy, l.Ingress.Proxies.HasAll(), true)
	}
	found, known := c.rootKeyBesideData()
	p.noteRisk(wire.RiskRootKeyBesideData, found, known)
	certificates := filepath.Dir(c.Path("client.ca"))
	found, known = isNear(certificates, "ca/client.key", "ca/peer.key", "ca/operator.key")
	p.noteRisk(wire.RiskCAOnHost, found, known)
	found, known = isNear(certificates, "sealmq-web/web.key") // as in /etc
	copied, _ := isNear(certificates, "web/web.key")          // An unreadable web/ probably belongs to something else.
	p.noteRisk(wire.RiskIssuerOnHost, found || copied, known || copied)

	p.noteRisk(wire.RiskRunsAsRoot, os.Geteuid() == 0, os.Geteuid() >= 0)
	status, _ := os.ReadFile("/proc/self/status")
	_, value, known := bytes.Cut(status, []byte("\nNoNewPrivs:\t"))
	p.noteRisk(wire.RiskUnconfined, !bytes.HasPrefix(value, []byte("1")), known)
	p.BuiltMillis = commitMillis()
	return p.Posture
}

// isReachable reports whether other hosts may be able to connect to a listen address.
func isReachable(address string) bool {
	host, _, err := net.SplitHostPort(address)
	ip, _ := netip.ParseAddr(host)
	return err == nil && !ip.IsLoopback() && host != "localhost"
}

// rootKeyBesideData reports whether the file with the root key or its passphrase is on the file system of the data.
// For a credential, the key that decrypts it counts, because the node reads only a copy in memory.
func (c *Config) rootKeyBesideData() (found, known bool) {
	if c.isProgram("root_key") {
		return false, true
	}
	path := c.Path("root_key")
	if CredentialName(c.Text("root_key")) != "" {
		stored, _ := os.ReadFile(path + StoredSuffix) // Without it, the protection is unknown.
		if protection := ParseProtection(stored); protection != ByHostKey {
			return false, protection == ByTPM
		}
		path = hostKeyFile
	}
	key, keyErr := os.Stat(path)
	data, dataErr := os.Stat(c.Path("data"))
	if keyErr != nil || dataErr != nil {
		return false, false
	}
	return process.SameDevice(key, data)
}

// isNear reports whether one of some files is in dir or in one of the three directories above it. That finds them if
// the tree of "sealmq init" was copied to a node, as a whole or into the node's own directory.
func isNear(dir string, names ...string) (found, known bool) {
	dir, err := filepath.Abs(dir)
	known = err == nil
	for range 4 {
		for _, name := range names {
			path := filepath.Join(dir, name)
			_, err := os.Stat(path)
			if err == nil && !namesExternalKey(path) {
				return true, true
			}
			known = known && !errors.Is(err, fs.ErrPermission)
		}
		dir = filepath.Dir(dir)
	}
	return false, known
}

// namesExternalKey reports whether a key file only refers to a key in an HSM or KMS. It reads no further than that.
func namesExternalKey(path string) bool {
	const mark = "-----BEGIN " + signing.BlockType
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return false
	}
	defer f.Close()
	start := make([]byte, len(mark))
	_, err = io.ReadFull(f, start)
	return err == nil && string(start) == mark
}

// commitMillis returns the time of the commit from which this program was built, or 0.
func commitMillis() int64 {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			if at, err := time.Parse(time.RFC3339, s.Value); s.Key == "vcs.time" && err == nil {
				return at.UnixMilli()
			}
		}
	}
	return 0
}
