package wire

// MetadataKinds limits the items of a [MetadataReply].
const MetadataKinds = 64

// MetadataGet asks the leader of a group what the group holds about a principal. The reply is a [MetadataReply].
type MetadataGet struct {
	Principal string
	Group     uint16
	// Brief leaves out the kinds for which the node has to search: messages, access records and the audit log.
	Brief   bool
	Options Options
}

// MetadataReply has an item for each kind of metadata that the group holds about the principal.
type MetadataReply struct {
	Items   []MetadataItem
	Options Options
}

// MetadataItem describes the records of one kind. docs/reference/audit.md lists the kinds.
type MetadataItem struct {
	Kind                    string
	Count                   uint64
	FirstMillis, LastMillis int64    // the times of the oldest and the newest record; 0 if they have none
	Details                 []string // one line for each record, or for some of them if there are many
	Options                 Options
}

// MetadataErase deletes the certificates that the cluster stores for a principal, and the URL of an issuer. It is the
// last step of erasing a principal's metadata. The reply is [Done].
type MetadataErase struct {
	Principal string
	Options   Options
}
