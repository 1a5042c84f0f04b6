package storage

// CountLeased calls add for each run of leased messages in a mailbox. It reads no addresses. Use it on a snapshot.
func (r Reader) CountLeased(number uint64, add func(lease *PageLease, span *Span)) error {
	s, err := r.MailboxState(number)
	if err != nil {
		return err
	}
	addParked := func(a *Parked) error {
		add(&a.Page.Leases[a.Page.Spans[0].Ref], &a.Page.Spans[0])
		return nil
	}
	if s.Parked.Leased > 0 {
		err = r.ParkedIn(number, ParkedKey{Order: ParkedLeased}, addParked)
	}
	if err == nil && s.Features.Spilled.Messages > 0 {
		err = r.ParkedIn(number, ParkedKey{Order: ParkedSpilled}, addParked)
	}
	if err != nil || s.Leased == s.Parked.Leased {
		return err
	}
	return r.Pages(number, &s, func(_ uint64, p *Page) error {
		for i := range p.Spans {
			if span := &p.Spans[i]; span.State == SpanLeased {
				add(&p.Leases[span.Ref], span)
			}
		}
		return nil
	})
}
