package restore

import (
	"errors"
	"strings"

	"github.com/sealmq/sealmq/internal/signing"
	"github.com/sealmq/sealmq/manage/ca"
	"github.com/sealmq/sealmq/manage/fail"
)

// A kit has only the names of the keys that are in an HSM or KMS, so a restore depends on the signing program.

// listExternalKeys returns the names of the external keys among the files.
func listExternalKeys(files ca.Files) []string {
	keys, _ := files.ListSigningKeys() // A damaged file is reported by the code that needs it.
	return keys.ListExternalNames()
}

// adviseOnExternalKeys tells the operator that a restore also needs the external keys, if there are any.
func (e Env) adviseOnExternalKeys(files ca.Files) {
	if names := listExternalKeys(files); len(names) > 0 {
		e.Say("the kit has only the names of the keys %s. A restore also needs the signing program, and its access "+
			"to these keys", strings.Join(names, ", "))
	}
}

// probeAllKeys returns an error unless the signing program can sign with every external key that the job holds.
func (j *Job) probeAllKeys() error {
	keys, _ := j.held.files.ListSigningKeys()
	return keys.Probe()
}

// probeKeysForRestore returns an error unless the new nodes can get their certificates. The failure of another key is a
// warning, because the cluster serves without it.
func (j *Job) probeKeysForRestore() error {
	keys, _ := j.held.files.ListSigningKeys()
	if err := keys.Select(ca.SigningKey.IssuesCertificates).Probe(); err != nil {
		return adviseOnLostKeys(err)
	}
	if err := keys.Probe(); err != nil {
		j.Warn("warning: " + err.Error() + ". The restore goes on, but sealmq renew fails until it can. See " +
			"docs/operating/hsm.md")
	}
	return nil
}

// adviseOnLostKeys adds the runbook for a lost HSM to a failure of the signing program.
func adviseOnLostKeys(err error) error {
	if e, is := errors.AsType[*signing.Error](err); !is || e.Fault == signing.Missing {
		return err
	}
	p := fail.Explain(err)
	return &fail.Error{Exit: p.Exit, Code: p.Code, Message: p.Message, Again: p.Retryable, Err: err,
		Hint: p.Hint + "\nif the keys are lost for good, see docs/operating/ca-machine.md#if-the-hsm-is-lost-too"}
}
