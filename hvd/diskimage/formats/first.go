package formats

import "slices"

// early is a result of Next that First has taken.
type early struct {
	i   int
	im  *Image
	err error
}

// First returns the first disk's image ahead of [Machine.Next], which still returns it. It is nil
// if that disk is empty or can't be opened, or if an archive that comes in order has another first.
func (m *Machine) First() *Image {
	if m.early == nil && m.Disks[0].File != "" && !slices.Contains(m.given, true) {
		i, im, err := m.Next()
		m.early = &early{i, im, err}
	}
	if m.early == nil || m.early.i != 0 {
		return nil
	}
	return m.early.im
}
