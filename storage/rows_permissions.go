package storage

import (
	"net/netip"

	"github.com/sealmq/sealmq/internal/codec"
)

// Grant is a stored access control rule. Package broker/machine interprets its patterns and action bits.
type Grant struct {
	ID                         [8]byte // the key
	Subject, Resource, Grantor string
	Actions                    uint32
	CreatedMillis              int64
	Limits                     GrantLimits
}

// GrantLimits contains the rate limits for sends under a grant.
type GrantLimits struct{ Messages, Bytes Rate }

// Rate is a limit of Count units per PerSeconds seconds. The zero Rate means no limit.
type Rate struct {
	Count      uint64
	PerSeconds uint32
}

// Append appends the limits in the encoding that rows and commands share.
func (l *GrantLimits) Append(dst []byte) []byte {
	for _, rate := range []Rate{l.Messages, l.Bytes} {
		dst = codec.AppendU32(codec.AppendU64(dst, rate.Count), rate.PerSeconds)
	}
	return dst
}

// Read reads what Append wrote.
func (l *GrantLimits) Read(r *codec.Reader) {
	for _, rate := range []*Rate{&l.Messages, &l.Bytes} {
		*rate = (Rate{r.U64(), r.U32()})
		if (rate.Count == 0) != (rate.PerSeconds == 0) {
			r.Fail(errValue)
		}
	}
}

// limitedVersion is the version of the row of a grant that has limits.
const limitedVersion = 2

func (g *Grant) append(dst []byte) []byte {
	if g.Limits != (GrantLimits{}) {
		return g.Limits.Append(g.appendFields(append(dst, limitedVersion)))
	}
	return g.appendFields(append(dst, rowVersion))
}

func (g *Grant) appendFields(dst []byte) []byte {
	dst = codec.AppendBytes8(dst, []byte(g.Subject))
	dst = codec.AppendU32(dst, g.Actions)
	dst = codec.AppendBytes8(dst, []byte(g.Resource))
	dst = codec.AppendBytes8(dst, []byte(g.Grantor))
	return codec.AppendUvarint(dst, uint64(g.CreatedMillis))
}

func (g *Grant) decode(row []byte) error {
	r := codec.NewReader(row)
	v := readVersion(&r, rowVersion, limitedVersion)
	*g = Grant{ID: g.ID, Subject: string(r.Bytes8()), Actions: r.U32(), Resource: string(r.Bytes8()),
		Grantor: string(r.Bytes8()), CreatedMillis: int64(r.Uvarint())}
	if v == limitedVersion {
		g.Limits.Read(&r)
		if g.Limits == (GrantLimits{}) {
			r.Fail(errValue)
		}
	}
	return wrapDamaged("grant", r.Done())
}

// Block revokes the certificates of a principal. Package broker/machine enforces it.
type Block struct {
	Subject       string // the principal; the row's key contains its hash
	BeforeMillis  int64  // certificates issued before this time are revoked
	Blocker       string
	CreatedMillis int64
}

func (b *Block) append(dst []byte) []byte {
	dst = append(dst, rowVersion)
	dst = codec.AppendBytes8(dst, []byte(b.Subject))
	dst = codec.AppendUvarint(dst, uint64(b.BeforeMillis))
	dst = codec.AppendBytes8(dst, []byte(b.Blocker))
	return codec.AppendUvarint(dst, uint64(b.CreatedMillis))
}

func (b *Block) decode(row []byte) error {
	r := codec.NewReader(row)
	expectRowVersion(&r)
	*b = Block{Subject: string(r.Bytes8()), BeforeMillis: int64(r.Uvarint()), Blocker: string(r.Bytes8()),
		CreatedMillis: int64(r.Uvarint())}
	return wrapDamaged("block", r.Done())
}

// MaxRuleRanges is the maximum number of ranges in an address rule.
const MaxRuleRanges = 32

// AddressRule ties principals to ranges of IP addresses. Package broker/machine enforces it.
type AddressRule struct {
	Subject       string // a principal, or a pattern of services; the row's key contains its hash
	Ranges        []netip.Prefix
	Changer       string
	ChangedMillis int64
}

func (a *AddressRule) append(dst []byte) []byte {
	dst = AppendIPRanges(codec.AppendBytes8(append(dst, rowVersion), []byte(a.Subject)), a.Ranges)
	return appendInts(codec.AppendBytes8(dst, []byte(a.Changer)), a.ChangedMillis)
}

func (a *AddressRule) decode(row []byte) error {
	r := codec.NewReader(row)
	expectRowVersion(&r)
	*a = AddressRule{string(r.Bytes8()), ReadIPRanges(&r), string(r.Bytes8()), int64(r.Uvarint())}
	return wrapDamaged("address rule", r.Done())
}

// AppendIPRanges appends a list of at most [MaxRuleRanges] ranges.
func AppendIPRanges(dst []byte, ranges []netip.Prefix) []byte {
	dst = codec.AppendUvarint(dst, uint64(len(ranges)))
	for _, p := range ranges {
		dst = append(codec.AppendBytes8(dst, p.Addr().AsSlice()), byte(p.Bits()))
	}
	return dst
}

// ReadIPRanges reads what [AppendIPRanges] wrote.
func ReadIPRanges(r *codec.Reader) (ranges []netip.Prefix) {
	const shortest = 1 + 4 + 1
	for range r.Count(MaxRuleRanges, shortest) {
		address, _ := netip.AddrFromSlice(r.Bytes8())
		p := netip.PrefixFrom(address, int(r.U8()))
		if !p.IsValid() || p != p.Masked() {
			r.Fail(errValue)
			return nil
		}
		ranges = append(ranges, p)
	}
	return ranges
}

// PutAddressRule writes a rule, or deletes it if it has no ranges.
func (b *Batch) PutAddressRule(rule *AddressRule) {
	hash := Hash16(rule.Subject)
	if len(rule.Ranges) == 0 {
		b.delete(b.key(tableAddressRule).bytes(hash[:]))
		return
	}
	b.v = rule.append(b.v[:0])
	b.set(b.key(tableAddressRule).bytes(hash[:]))
}

// AddressRules returns every address rule.
func (r Reader) AddressRules() (all []AddressRule, err error) {
	table := r.key(nil, tableAddressRule)
	err = r.scan(table, prefixEnd(table), func(_, row []byte) error {
		all = append(all, AddressRule{})
		return all[len(all)-1].decode(row)
	})
	return all, err
}

// Quota limits the total size of the messages in the mailboxes of an owner. Package quotas enforces it.
type Quota struct {
	Owner string // the row's key contains its hash
	Bytes uint64
}

func (q *Quota) append(dst []byte) []byte {
	return codec.AppendUvarint(codec.AppendBytes8(append(dst, rowVersion), []byte(q.Owner)), q.Bytes)
}

func (q *Quota) decode(row []byte) error {
	r := codec.NewReader(row)
	expectRowVersion(&r)
	*q = Quota{string(r.Bytes8()), r.Uvarint()}
	return wrapDamaged("quota", r.Done())
}

// PutQuota writes a quota, or deletes it if Bytes is 0.
func (b *Batch) PutQuota(q *Quota) {
	hash := Hash16(q.Owner)
	if q.Bytes == 0 {
		b.delete(b.key(tableQuota).bytes(hash[:]))
		return
	}
	b.v = q.append(b.v[:0])
	b.set(b.key(tableQuota).bytes(hash[:]))
}

// Quotas returns the bytes of every quota, by owner.
func (r Reader) Quotas() (map[string]uint64, error) {
	all := map[string]uint64{}
	return all, r.scan(r.key(nil, tableQuota), r.key(nil, tableQuota+1), func(_, row []byte) error {
		var q Quota
		err := q.decode(row)
		all[q.Owner] = q.Bytes
		return err
	})
}

// PutGrant writes a grant.
func (b *Batch) PutGrant(g *Grant) {
	b.v = g.append(b.v[:0])
	b.set(b.key(tableGrant).bytes(g.ID[:]))
}

// DeleteGrant deletes a grant.
func (b *Batch) DeleteGrant(id [8]byte) { b.delete(b.key(tableGrant).bytes(id[:])) }

// PutBlock writes a block.
func (b *Batch) PutBlock(block *Block) {
	b.v = block.append(b.v[:0])
	b.set(b.blockKey(block.Subject))
}

// DeleteBlock deletes the block of a principal.
func (b *Batch) DeleteBlock(subject string) { b.delete(b.blockKey(subject)) }

func (b *Batch) blockKey(subject string) key {
	hash := Hash16(subject)
	return b.key(tableBlock).bytes(hash[:])
}

// Grants returns every grant, in the order of ids.
func (r Reader) Grants() ([]Grant, error) {
	var out []Grant
	table := r.key(nil, tableGrant)
	err := r.scan(table, prefixEnd(table), func(k, row []byte) error {
		var g Grant
		copy(g.ID[:], k[3:])
		if err := g.decode(row); err != nil {
			return err
		}
		out = append(out, g)
		return nil
	})
	return out, err
}

// Blocks returns every block.
func (r Reader) Blocks() ([]Block, error) {
	var out []Block
	table := r.key(nil, tableBlock)
	err := r.scan(table, prefixEnd(table), func(_, row []byte) error {
		var b Block
		if err := b.decode(row); err != nil {
			return err
		}
		out = append(out, b)
		return nil
	})
	return out, err
}
