package wire

// The values of the header option [HeaderPriority].
const (
	PriorityLow    uint8 = 1
	PriorityNormal uint8 = 2 // the same as no option
	PriorityHigh   uint8 = 3
	PriorityUrgent uint8 = 4
)

// SetPriority gives the message a priority. The option is critical.
func (h *ClearHeader) SetPriority(priority uint8) {
	h.Options = h.Options.Set(HeaderPriority|OptionCritical, []byte{priority})
}

// EffectivePriority returns the priority that nodes act on. It is [PriorityNormal] unless the option is critical:
// nodes store other priority options with any value, and ignore them.
func (h *ClearHeader) EffectivePriority() uint8 {
	for i := range h.Options {
		if o := &h.Options[i]; o.Tag == HeaderPriority|OptionCritical && len(o.Value) == 1 {
			return o.Value[0]
		}
	}
	return PriorityNormal
}
