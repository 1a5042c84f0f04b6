package pki

import (
	"crypto/x509"
	"fmt"
	"time"
)

// Held is one CA in a copy of a CA directory.
type Held struct {
	Life
	Cluster [16]byte
	State   AuthorityState
}

// AuthorityFiles returns the names of the files that the CAs of one kind have in the CA directory. The last file exists
// only while there is a successor that does not sign yet.
func AuthorityFiles(kind Kind) [3]string {
	return [...]string{CertFile("", kind), KeyFile("", kind), nextKeyFile("", kind)}
}

// HeldIn returns the CAs of one kind from an in-memory copy of their directory, so that their keys can be checked
// without being written to disk. It fails unless one of the CAs can sign.
func HeldIn(files map[string][]byte, kind Kind) (all []Held, err error) {
	names := AuthorityFiles(kind)
	certs, err := parseCerts(files[names[0]])
	if err != nil {
		return nil, &FileError{names[0], err.Error()}
	}
	states := map[*x509.Certificate]AuthorityState{}
	for name, state := range map[string]AuthorityState{names[1]: Signs, names[2]: Next} {
		if state == Next && files[name] == nil {
			continue
		}
		key, err := ParseSigningKey(name, files[name])
		if err != nil || !isECDSA(key) {
			return nil, &FileError{name, "is missing, or is not a PEM-encoded ECDSA key"}
		}
		// A successor without a certificate is what an interrupted "authority new" leaves. Nobody trusts it.
		switch cert, _ := splitByKey(certs, key); {
		case cert != nil && states[cert] != Signs:
			states[cert] = state
		case state == Signs:
			return nil, &FileError{names[0], "does not match the key in " + name}
		}
	}
	for _, cert := range certs {
		domain, err := authorityOf(cert)
		state, hasKey := states[cert]
		switch {
		case err != nil:
			return nil, &FileError{names[0], err.Error()}
		case domain.Kind != kind:
			return nil, &FileError{names[0], fmt.Sprintf("contains the %s CA, not the %s CA", domain.Kind, kind)}
		case state == Signs && time.Now().After(cert.NotAfter):
			return nil, &FileError{names[0], "expired on " + cert.NotAfter.UTC().Format(time.RFC3339)}
		case !hasKey:
			state = Old
		}
		all = append(all, Held{lifeOf(cert), domain.Cluster, state})
	}
	return all, nil
}
