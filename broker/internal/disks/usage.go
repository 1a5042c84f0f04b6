package disks

// A disk is nearly full when less than 1/lowShare of it is free, and less than maxLowBytes bytes.
const lowShare, maxLowBytes = 10, 4 << 30

// A disk is tight while it has less than 1/bandShare more free space than a nearly full one. That band is as large as
// bandAllowances allowances.
const bandShare, bandAllowances = 4, 16

// Usage is the size and the free space of the disk that a node's data directory is on. The reserve counts as free.
type Usage struct{ Total, Free int64 }

// MinFreeBytes returns the free space below which the disk counts as nearly full.
func (d Usage) MinFreeBytes() int64 { return min(d.Total/lowShare, maxLowBytes) }

// IsNearlyFull reports whether too little space is free. was is the previous result: a disk that was nearly full stays
// so until clearly more is free.
func (d Usage) IsNearlyFull(was bool) bool {
	if was {
		return d.MissingBytes() > 0
	}
	return d.Free < d.MinFreeBytes()
}

// MissingBytes returns how much more space must be free until a disk that was nearly full has recovered.
func (d Usage) MissingBytes() int64 {
	least := d.MinFreeBytes()
	return max(least+least/8-d.Free, 0)
}

// IsTight reports whether the disk is nearly full, or soon will be. Unlike [Usage.IsNearlyFull], the answer does not
// depend on the previous one, so a short dip during a relocation takes no space away from a lone mailbox.
func (d Usage) IsTight() bool { return d.Free < d.MinFreeBytes()+d.MinFreeBytes()/bandShare }

// allowanceBytes returns by how much each mailbox may grow while the disk is tight.
func (d Usage) allowanceBytes() uint64 {
	return uint64(max(d.MinFreeBytes()/bandShare/bandAllowances, 1))
}
