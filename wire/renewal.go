package wire

// The options that tell who holds a renewed certificate. Only renewalAuthority has a value.
const (
	helloUnsaved     = 2 // of a Hello
	getUnsaved       = 1 // of a CertificateGet
	renewalAuthority = 1 // of a CertificateGetReply
	listTracks       = 1 // of a PrincipalListReply
	itemHeld         = 1 // of a PrincipalItem
)

// SetUnsaved says that the client has its certificate only in memory, and will start again with an older one.
func (m *Hello) SetUnsaved() { m.Options = m.Options.Set(helloUnsaved, nil) }

// Unsaved reports whether [Hello.SetUnsaved] was called.
func (m *Hello) Unsaved() bool { return m.Options.has(helloUnsaved) }

// SetUnsaved is like [Hello.SetUnsaved].
func (m *CertificateGet) SetUnsaved() { m.Options = m.Options.Set(getUnsaved, nil) }

// Unsaved reports whether [CertificateGet.SetUnsaved] was called.
func (m *CertificateGet) Unsaved() bool { return m.Options.has(getUnsaved) }

// SetAuthority adds the certificate of the CA that has signed the renewal, in DER.
func (m *CertificateGetReply) SetAuthority(der []byte) {
	m.Options = m.Options.Set(renewalAuthority, der)
}

// Authority returns what [CertificateGetReply.SetAuthority] has added, or nil. A client may trust that CA only if it
// has signed the client's present certificate.
func (m *CertificateGetReply) Authority() []byte {
	der, _ := m.Options.Get(renewalAuthority)
	return der
}

// SetTracksRenewals says that the cluster records who holds a renewal, and takes the renewals of all roles.
func (m *PrincipalListReply) SetTracksRenewals() { m.Options = m.Options.Set(listTracks, nil) }

// TracksRenewals reports whether [PrincipalListReply.SetTracksRenewals] was called. Nodes always set the option, and a
// client that depends on it must refuse a reply without it.
func (m *PrincipalListReply) TracksRenewals() bool { return m.Options.has(listTracks) }

// SetHeld says that the holder of a renewal last connected with a saved certificate from the same CA.
func (p *PrincipalItem) SetHeld() { p.Options = p.Options.Set(itemHeld, nil) }

// Held reports whether [PrincipalItem.SetHeld] was called.
func (p *PrincipalItem) Held() bool { return p.Options.has(itemHeld) }
