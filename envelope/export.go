package envelope

import "fmt"

// SignExport signs an export up to some point, by the SHA-256 of its bytes so far.
func (i *Identity) SignExport(digest [32]byte) [64]byte {
	return [64]byte(i.sign(labelExport, digest[:]))
}

// VerifyExport checks what [Identity.SignExport] returned.
func VerifyExport(signer, digest [32]byte, signature [64]byte) error {
	if !verify(signer, signature[:], labelExport, digest[:]) {
		return fmt.Errorf("export: %w", ErrSignature)
	}
	return nil
}
