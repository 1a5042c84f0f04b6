package tree

// RootKeyKindFile is in a node's directory if the node needs a root key of a kind that an operator has to provide. It
// contains that kind.
const RootKeyKindFile = "root-key-kind"

// IsOperatorProvidedKind reports whether an operator has to provide a root key of a kind, because an installation
// cannot.
func IsOperatorProvidedKind(kind string) bool { return kind == "passphrase" || kind == "exec" }
