package doctor

// SigningKey says where the key of a CA or of the organisation is kept.
type SigningKey struct {
	Owner    string `json:"owner"`                  // client, peer, operator or org
	IsNext   bool   `json:"next"`                   // it is a successor that does not sign yet
	External string `json:"external_key,omitempty"` // its name in an HSM or KMS; absent for a file
}

// Describe returns whose key it is, in words.
func (k SigningKey) Describe() string {
	owner := k.Owner + " CA"
	if k.Owner == "org" {
		owner = "organisation"
	}
	if k.IsNext {
		return "next " + owner
	}
	return owner
}

// checkSigningKeys says where the keys of the CAs and of the organisation are. Only their directory shows that.
func (d *diagnosis) checkSigningKeys(s *Security) {
	if s.SigningKeys == nil && !s.SoughtKeys {
		return
	}
	var inFiles, external []string
	hasCAs, hasOrganisation := false, false
	for _, k := range s.SigningKeys {
		hasCAs, hasOrganisation = hasCAs || k.Owner != "org", hasOrganisation || k.Owner == "org"
		if k.Owner == "org" && k.IsNext {
			d.add(formerOrgKey, "organisation key", "its replacement was interrupted").
				advise("finish replacing it: sealmq org init --replace --yes")
		}
		if k.External == "" {
			inFiles = append(inFiles, k.Describe())
		} else {
			external = append(external, k.Describe()+" ("+k.External+")")
		}
	}
	if inFiles != nil {
		d.add(signingKeysInFiles, "", "this machine's disk and the recovery kits have these keys: %s",
			joinList(inFiles)).advise("to move them into an HSM or KMS, see docs/operating/hsm.md")
	}
	if external != nil {
		d.add(signingKeysExternal, "", "a signing program has these keys: %s", joinList(external)).
			advise("check in the HSM or KMS that they cannot be exported, and who may use them")
	}
	if !hasCAs {
		d.add(notChecked, "signing keys", "only the CA machine shows whether they are files").
			advise("run this there, as a user who can read the directory ca/")
	} else if !hasOrganisation && s.Names != nil && s.Names.Key != [32]byte{} {
		d.add(notChecked, "organisation key", "it is not beside the CAs").
			advise("where it is kept, run: sealmq org show")
	}
}
