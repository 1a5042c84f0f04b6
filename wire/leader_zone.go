package wire

const (
	listLeaderZone = 1 // an option of a NodeListReply: the zone
	setLeaderZone  = 2 // a critical option of a ClusterSet: the zone, or nothing
)

// SetLeaderZone sets the zone whose nodes should lead the groups.
func (m *NodeListReply) SetLeaderZone(zone string) {
	m.Options = m.Options.Set(listLeaderZone, []byte(zone))
}

// LeaderZone returns the value of [NodeListReply.SetLeaderZone], or "" if the reply does not include a valid one.
func (m *NodeListReply) LeaderZone() string {
	if zone := string(m.Options.value(listLeaderZone)); CheckPrincipal(zone) == nil {
		return zone
	}
	return ""
}

// SetLeaderZone asks that the nodes of a zone lead the groups. An empty zone ends the preference.
func (m *ClusterSet) SetLeaderZone(zone string) {
	m.Options = m.Options.Set(setLeaderZone|OptionCritical, []byte(zone))
}

// LeaderZone returns the value of [ClusterSet.SetLeaderZone].
func (m *ClusterSet) LeaderZone() (zone string, given bool) {
	value, given := m.Options.Get(setLeaderZone)
	return string(value), given
}
