package pki

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"

	"github.com/sealmq/sealmq/internal/signing"
	"github.com/sealmq/sealmq/internal/sys/durable"
	"github.com/sealmq/sealmq/internal/sys/files"
	"github.com/sealmq/sealmq/internal/sys/textfile"
)

// FileError reports a problem with a certificate or key file.
type FileError struct {
	Path   string
	Reason string
}

func (e *FileError) Error() string { return e.Path + ": " + e.Reason }

func readFile(path string) ([]byte, error) {
	info, err := files.Stat(path)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, &FileError{path, "is not a regular file"}
	}
	if info.Size() > textfile.MaxBytes {
		return nil, &FileError{path, "is too large for a certificate or key"}
	}
	return files.ReadFile(path)
}

// ReadBlock returns the content of the first PEM block in a file, which must have the given type.
func ReadBlock(path, blockType string) ([]byte, error) {
	data, err := readFile(path)
	if err != nil {
		return nil, err
	}
	block, err := firstBlock(path, data)
	if err != nil {
		return nil, err
	}
	if block == nil || block.Type != blockType {
		return nil, &FileError{path, "is not a PEM file with a block of the type " + blockType}
	}
	return block.Bytes, nil
}

// firstBlock returns the first PEM block in the content of a file, or nil if there is none.
func firstBlock(path string, data []byte) (*pem.Block, error) {
	text, err := textfile.Decode("", data)
	if err != nil {
		return nil, &FileError{path, err.Error()}
	}
	block, _ := pem.Decode(text)
	return block, nil
}

// readKey reads the private key of a certificate that is not a CA's.
func readKey(path string) (*ecdsa.PrivateKey, error) {
	parsed, err := ReadSigningKey(path)
	key, ok := parsed.(*ecdsa.PrivateKey)
	if err == nil && !ok {
		err = &FileError{path, "is not an ECDSA key"}
	}
	return key, err
}

// readAuthorityKey reads the key of a CA, which may be external.
func readAuthorityKey(path string) (crypto.Signer, error) {
	key, err := ReadSigningKey(path)
	if err == nil && !isECDSA(key) {
		return nil, &FileError{path, "is not an ECDSA key"}
	}
	return key, err
}

func isECDSA(key crypto.Signer) bool {
	_, is := key.Public().(*ecdsa.PublicKey)
	return is
}

// encodeKey returns the content of a key's file.
func encodeKey(key crypto.Signer) ([]byte, error) {
	if external, is := key.(*signing.Key); is {
		block, err := external.MarshalBlock()
		return pem.EncodeToMemory(block), err
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	return pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), err
}

// CreateKeyFile writes a private key, or the reference to an external one, to a new file that only its owner can read.
func CreateKeyFile(path string, key crypto.Signer) error {
	text, err := encodeKey(key)
	if err != nil {
		return err
	}
	return durable.Create(path, text, 0o600)
}

// ReadSigningKey reads a private key or the reference to an external one. It refuses a file that others may read.
func ReadSigningKey(path string) (crypto.Signer, error) {
	info, err := files.Stat(path)
	if err != nil {
		return nil, err
	}
	if durable.Exposed(path, info) {
		return nil, &FileError{path,
			fmt.Sprintf("is readable by other users (mode %04o); %s",
				info.Mode().Perm(), durable.HowToProtect(path, 0o600))}
	}
	data, err := readFile(path)
	if err != nil {
		return nil, err
	}
	return ParseSigningKey(path, data)
}

// ParseSigningKey parses the content of a key file. The path is for errors.
func ParseSigningKey(path string, data []byte) (crypto.Signer, error) {
	block, err := firstBlock(path, data)
	if err != nil {
		return nil, err
	}
	if block != nil && block.Type == signing.BlockType {
		key, err := signing.Parse(block)
		if err != nil {
			return nil, &FileError{path, "cannot be parsed as an external key: " + err.Error()}
		}
		return key, nil
	}
	if block == nil || block.Type != "PRIVATE KEY" {
		return nil, &FileError{path, "is not a PEM-encoded PKCS #8 private key"}
	}
	parsed, _ := x509.ParsePKCS8PrivateKey(block.Bytes)
	key, ok := parsed.(crypto.Signer)
	if !ok {
		return nil, &FileError{path, "cannot be parsed as a private key"}
	}
	return key, nil
}

// readCerts reads one or more certificates.
func readCerts(path string) ([]*x509.Certificate, error) {
	data, err := readFile(path)
	if err != nil {
		return nil, err
	}
	certs, err := parseCerts(data)
	if err != nil {
		return nil, &FileError{path, err.Error()}
	}
	return certs, nil
}

func parseCerts(data []byte) ([]*x509.Certificate, error) {
	data, err := textfile.Decode("", data)
	if err != nil {
		return nil, err
	}
	var certs []*x509.Certificate
	for {
		var block *pem.Block
		if block, data = pem.Decode(data); block == nil {
			break
		}
		if block.Type != "CERTIFICATE" {
			return nil, errors.New("contains a " + block.Type + " block where only certificates are allowed")
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, errors.New("contains a certificate that cannot be parsed")
		}
		certs = append(certs, cert)
	}
	if bytes.Contains(data, []byte("-----BEGIN")) {
		return nil, errors.New("contains a truncated certificate")
	}
	if len(certs) == 0 {
		return nil, errors.New("contains no PEM certificate")
	}
	return certs, nil
}

// Authorities returns the kind and cluster of each CA certificate in a file.
func Authorities(path string) ([]Name, error) {
	certs, err := readCerts(path)
	if err != nil {
		return nil, err
	}
	var all []Name
	for _, cert := range certs {
		name, err := authorityOf(cert)
		if err != nil {
			return nil, &FileError{path, err.Error()}
		}
		all = append(all, name)
	}
	return all, nil
}
