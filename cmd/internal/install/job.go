package install

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"regexp"
	"strings"
	"unicode"

	"github.com/sealmq/sealmq/client"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/signing"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/manage/bundle"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
	"github.com/sealmq/sealmq/manage/provision"
	"github.com/sealmq/sealmq/manage/tree"
)

// Jobs are the names of the routine jobs. The package has a user, a service and a timer sealmq-NAME for each.
var Jobs = []string{"verify", "prune", "renew", "report"}

// RenewTree is where the unit sealmq-renew expects the directory of the cluster.
const RenewTree = "/var/lib/sealmq-renew/cluster"

// Job installs a routine job.
type Job struct {
	Name        string
	CA          string          // the directory of the cluster's CAs
	Context     *client.Context // says where the cluster is
	Environment []byte          // from [ReadEnvironment]; nil keeps the variables of an earlier installation
	Allow       []string        // public addresses that the unit may reach

	// FindBackups returns the destination and the signer of the cluster's backups.
	FindBackups func() (destination, signer string, err error)

	user account
}

func (j *Job) unit() string { return "sealmq-" + j.Name }

func (j *Job) path(name string) string { return filepath.Join("/etc", j.unit(), name) }

// Install writes the job's files, runs it once, and then enables its timer.
func (j *Job) Install() (err error) {
	if err := checkRanges(j.Allow); err != nil {
		return err
	}
	if err := j.CheckHost(); err != nil {
		return err
	}
	switch j.Name {
	case "verify":
		err = j.writeIdentity(pki.Verifier)
	case "report":
		err = j.writeIdentity(pki.Viewer)
	case "prune":
		err = j.addDestination()
	case "renew":
		err = cmp.Or(j.checkTree(), j.checkSigner())
	}
	if err == nil && j.Environment != nil {
		err = j.writeFile("env", j.Environment, 0o600)
	}
	if err == nil {
		err = allowRanges(j.unit(), j.Allow)
	}
	if err != nil {
		return err
	}
	return controlUnit(j.unit(), "start "+j.unit()+".service", "enable --now "+j.unit()+".timer")
}

// CheckHost returns an error unless this process can install the job on this host.
func (j *Job) CheckHost() (err error) {
	if j.user, err = findAccount(j.unit()); err != nil {
		return err
	}
	if exists(filepath.Join(nodeConfigDir, bundle.ConfigFile)) {
		return fail.Usage("this is the host of a node, which must not have the credentials of a job")
	}
	return nil
}

// HasUser reports whether the package has created the job's user on a host that is no node's.
func (j *Job) HasUser() bool {
	_, err := user.Lookup(j.unit())
	return err == nil && !exists(filepath.Join(nodeConfigDir, bundle.ConfigFile))
}

// IsInstalled reports whether the job's timer is enabled, and its files belong to j.CA and to the backups of a signer.
func (j *Job) IsInstalled(signer string) bool {
	if !exists(filepath.Join("/etc/systemd/system/timers.target.wants", j.unit()+".timer")) {
		return false
	}
	switch j.Name {
	case "prune":
		variables, _ := ReadVariables(j.path("env"))
		return signer != "" && string(variables["SIGNER"]) == signer
	case "renew":
		return j.checkTree() == nil
	}
	return exists(j.path(provision.ClientKeyFile)) && j.checkKeys() == nil
}

// FindObstacle returns the directory in which the job has the keys of an earlier installation, which did not come from
// j.CA. It returns "" if there is none.
func (j *Job) FindObstacle() string {
	switch {
	case j.Name == "renew" && exists(RenewTree) && j.checkTree() != nil && !isCopyOf(RenewTree, tree.OfCA(j.CA)):
		return RenewTree
	case j.checkKeys() != nil:
		return j.path("")
	}
	return ""
}

// ListWarnings returns what is unsafe about the backup jobs on this host, if j is one of them.
func (j *Job) ListWarnings() []string {
	verify, prune := Job{Name: "verify"}, Job{Name: "prune"}
	if j.Name != verify.Name && j.Name != prune.Name {
		return nil
	}
	return CheckVerifyJob(verify.path(""), verify.path("env"), prune.path("env"))
}

// writeFile writes a file that the job cannot change.
func (j *Job) writeFile(name string, content []byte, mode os.FileMode) error {
	if err := durable.MkdirAll(j.path(""), 0o750); err != nil {
		return err
	}
	if err := durable.Replace(j.path(name), content); err != nil {
		return err
	}
	return cmp.Or(j.shareFile("", 0o750), j.shareFile(name, mode))
}

func (j *Job) shareFile(name string, mode os.FileMode) error {
	return cmp.Or(os.Chown(j.path(name), 0, j.user.gid), os.Chmod(j.path(name), mode))
}

// keyFiles are the files with the private keys of an identity.
var keyFiles = []string{provision.IdentityFile, provision.ClientKeyFile}

// checkKeys returns an error if the job has other keys than the identity with its name.
func (j *Job) checkKeys() error {
	dir := tree.IdentityDir(tree.OfCA(j.CA), j.Name)
	for _, name := range keyFiles {
		own, _ := os.ReadFile(filepath.Join(dir, name))
		if installed, err := os.ReadFile(j.path(name)); err == nil && !bytes.Equal(installed, own) {
			return fail.Exists(fmt.Sprintf("%s is not the key in %s", j.path(name), dir),
				"to keep the job's identity, as after a restore, copy "+j.path("")+" to "+dir+". To give it a new "+
					"one, move the first directory aside")
		}
	}
	return nil
}

// writeIdentity gives the job a context, and a copy of the identity with its name.
func (j *Job) writeIdentity(role pki.Role) error {
	dir := tree.IdentityDir(tree.OfCA(j.CA), j.Name)
	if err := j.checkKeys(); err != nil {
		return err
	}
	if err := j.ensureIdentity(dir, role); err != nil {
		return err
	}
	sources := map[string]string{
		tree.TrustFile("", pki.Client):   pki.CertFile(j.CA, pki.Client),
		tree.TrustFile("", pki.Operator): pki.CertFile(j.CA, pki.Operator),
	}
	for _, name := range append([]string{"client.crt"}, keyFiles...) {
		sources[name] = filepath.Join(dir, name)
	}
	for name, source := range sources {
		content, err := os.ReadFile(source)
		if err == nil {
			err = j.writeFile(name, content, 0o640)
		}
		if err != nil {
			return err
		}
	}
	context := &client.Context{
		Name: j.Context.Name, Cluster: j.Context.Cluster, Address: j.Context.Address, Nodes: j.Context.Nodes,
		CA: tree.TrustFile("", pki.Client), Identity: ".",
	}
	if err := context.Save(j.path(tree.ContextFile(""))); err != nil {
		return err
	}
	return j.shareFile(tree.ContextFile(""), 0o640)
}

// ensureIdentity creates an unattended identity, or checks the one that exists.
func (j *Job) ensureIdentity(dir string, role pki.Role) error {
	if !exists(dir) {
		_, err := provision.MakeIdentity(dir, j.Name, func(dir string) error {
			return ca.NoAuthority(j.CA, role, ca.IssueUnattended(j.CA, dir, j.Name, role, 0))
		})
		return err
	}
	c, err := pki.ReadCertificate(filepath.Join(dir, "client.crt"))
	switch {
	case err != nil:
		return err
	case c.Role() != role && c.Role() != pki.Human:
		return fail.Exists(fmt.Sprintf("%s exists, and is no %s", dir, role), "move that identity elsewhere")
	case !c.IsUnattended():
		return fail.Exists(dir+" exists, and is not unattended",
			"if it is the job's identity, first run: sealmq renew --unattended "+c.Name.Principal())
	}
	return nil
}

var destinationLines = regexp.MustCompile(`(?m)^(DESTINATION|SIGNER)=.*\n?`)

// addDestination puts the present destination and signer among the variables, because pruning has no identity with
// which it could ask for them.
func (j *Job) addDestination() error {
	destination, signer, err := j.FindBackups()
	if err != nil {
		return err
	}
	if strings.ContainsFunc(destination, unicode.IsControl) || strings.Contains(destination, "'") {
		return fail.Usage("the destination %q cannot be written to %s", destination, j.path("env"))
	}
	if j.Environment == nil {
		if j.Environment, err = os.ReadFile(j.path("env")); err != nil && !os.IsNotExist(err) {
			return err
		}
	}
	others := destinationLines.ReplaceAll(j.Environment, nil)
	j.Environment = fmt.Appendf(nil, "DESTINATION='%s'\nSIGNER=%s\n%s", destination, signer, others)
	return nil
}

// checkTree returns an error unless the unit would renew the certificates of this cluster.
func (j *Job) checkTree() error {
	given, err := os.Stat(pki.KeyFile(j.CA, pki.Client))
	if err != nil {
		return ca.NoAuthority(j.CA, pki.Service, err)
	}
	if used, err := os.Stat(pki.KeyFile(tree.CADir(RenewTree), pki.Client)); err != nil || !os.SameFile(given, used) {
		return fail.WithHint(fail.Usage("the job can use only the CAs in %s", RenewTree),
			"move %s there, and use its context", tree.OfCA(j.CA))
	}
	return nil
}

// checkSigner returns an error if keys are external, and the unit would not know the signing program.
func (j *Job) checkSigner() error {
	keys, _ := ca.ReadSigningKeys(j.CA) // The job reports a damaged file.
	variables := j.Environment
	if variables == nil {
		variables, _ = os.ReadFile(j.path("env"))
	}
	if keys.ListExternalNames() == nil || signerLine.Match(variables) {
		return nil
	}
	return fail.WithHint(fail.Usage("the keys are in an HSM or KMS, but the job has no %s", signing.Variable),
		"pass a file with the variables of the signing program: --env FILE")
}

var signerLine = regexp.MustCompile(`(?m)^` + signing.Variable + `=.`)
