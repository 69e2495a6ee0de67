package screen

import (
	"image"
	"time"
)

const (
	// minPause is the pause after a look that took no time: 20 looks a second.
	minPause = 50 * time.Millisecond
	// maxPause keeps a look during which the whole process stood still from freezing the picture.
	maxPause = 5 * time.Second
)

// restFactor is how much longer than a look the pause after it is, on a host with that many processors. All viewers of a screen together take a 25th of
// them, which is what guests lose where none is idle, and no more than a fifth of one.
func restFactor(processors int) float64 { return max(25/float64(processors), 5) - 1 }

// paint is the painter. It alone reads the guest's pixels and the shadow, and makes what viewers get.
func (s *Server) paint() {
	var sh shadow
	for {
		waiting, nobody := s.waiting()
		if len(waiting) > 0 {
			if work := s.round(&sh, waiting); !s.pause(min(max(minPause, time.Duration(s.rest*float64(work))), maxPause)) {
				return
			}
			continue
		}
		if nobody {
			sh = shadow{} // its memory is free for others
		}
		select {
		case <-s.ctx.Done():
			return
		case <-s.wake:
		}
	}
}

// waiting returns the viewers that want something and have taken all that they got, and whether there is no viewer at all.
func (s *Server) waiting() (list []*viewer, nobody bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for v := range s.viewers {
		if v.wish.asked && !v.writing && v.ctx.Err() == nil {
			list = append(list, v)
		}
	}
	return list, len(s.viewers) == 0
}

// round looks at the guest once, and tells viewers what is new to them. It returns how long that took, without the barrier.
func (s *Server) round(sh *shadow, viewers []*viewer) time.Duration {
	began := time.Now()
	sh.look(s.guest.Picture())
	work := time.Since(began)
	if sh.held {
		if s.guest.Barrier(s.ctx) != nil {
			for _, v := range viewers {
				v.drop()
			}
			return work
		}
		sh.held = false
	}
	began = time.Now()
	for _, v := range viewers {
		s.answer(v, sh)
	}
	return work + time.Since(began)
}

// answer gives a viewer's writer what it has asked for, if there is any of that.
func (s *Server) answer(v *viewer, sh *shadow) {
	s.mu.Lock()
	w := v.wish
	v.wish.request = request{}
	s.mu.Unlock()
	message, ok := v.canvas.next(sh, w, s.name)
	if !ok {
		v.drop()
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(message) == 0 {
		v.wish.add(request{asked: true, area: w.area})
		return
	}
	v.size, v.writing = sh.size, true
	v.out <- message // there is room: it wasn't writing
}

// request is what a viewer has asked for and not got yet.
type request struct {
	asked bool
	area  image.Rectangle // where it wants to know of changes
	anew  image.Rectangle // what it wants even if that hasn't changed
}

// add makes one request of two, as one update may answer several.
func (r *request) add(more request) {
	*r = request{true, r.area.Union(more.area), r.anew.Union(more.anew)}
}

// wish is all that a viewer has said about what it wants to get.
type wish struct {
	request
	format    format
	formats   int // how often it has set one
	encodings encodings
}
