package writecache

// maxSpare is how many pages, and how many epochs, a Cache keeps for their next use.
const maxSpare = 64

// spare is the memory of epochs that the volume has. A database makes thousands of small epochs a second, on the guest's own thread.
type spare struct {
	epochs []*epoch
	pages  []*page
}

// keep takes an epoch that nothing refers to any more, if there is room, and if none of its
// pages may be part of a long write.
func (s *spare) keep(e *epoch) {
	if len(s.epochs) == maxSpare || e.memory.shared > 0 || len(s.pages)+len(e.pages) > maxSpare {
		return
	}
	for _, p := range e.pages {
		*p = page{data: p.data}
		s.pages = append(s.pages, p)
	}
	clear(e.pages)
	*e = epoch{pages: e.pages, starts: e.starts[:0]}
	s.epochs = append(s.epochs, e)
}

// epoch returns an empty epoch.
func (s *spare) epoch() *epoch {
	if len(s.epochs) == 0 {
		return &epoch{pages: map[Place]*page{}}
	}
	return takeLast(&s.epochs)
}

// page returns a page of which no sector is written.
func (s *spare) page() *page {
	if len(s.pages) == 0 {
		return &page{data: make([]byte, PageSize)}
	}
	return takeLast(&s.pages)
}

func takeLast[T any](list *[]*T) *T {
	n := len(*list) - 1
	last := (*list)[n]
	(*list)[n], *list = nil, (*list)[:n]
	return last
}
