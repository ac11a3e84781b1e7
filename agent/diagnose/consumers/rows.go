package consumers

import "iter"

// rowSet is a hash table of up to maxRows rows, whose pointers stay valid until they are removed.
// It is used instead of a Go map of pointers, whose CPU cache misses added 6% to the time of a DNS
// query with 10,000 clients. The zero value is an empty set.
type rowSet struct {
	chunks []*[chunkRows]row
	// free holds the unused positions in chunks.
	free []uint16
	// slots is the index of the rows. It uses linear probing, and is at most half full. The upper
	// 16 bits of a slot are the upper 16 bits of the row's hash, and the lower 16 bits are the
	// row's position plus one. Zero marks an empty slot.
	slots *[slotCount]uint32
}

const (
	chunkRows = 256
	slotCount = 2 * maxRows
)

func (s *rowSet) len() int { return len(s.chunks)*chunkRows - len(s.free) }

func (s *rowSet) at(position uint16) *row { return &s.chunks[position/chunkRows][position%chunkRows] }

// find returns the row with a hash, or nil.
func (s *rowSet) find(hash uint64) *row {
	if s.slots == nil {
		return nil
	}
	for i := hash % slotCount; s.slots[i] != 0; i = (i + 1) % slotCount {
		if slot := s.slots[i]; slot>>16 == uint32(hash>>48) {
			if r := s.at(uint16(slot) - 1); r.hash == hash {
				return r
			}
		}
	}
	return nil
}

// add stores a copy of r, and returns a pointer to the copy. The set must not be full, and must not
// contain a row with the same hash.
func (s *rowSet) add(r *row) *row {
	if s.slots == nil {
		s.slots = new([slotCount]uint32)
	}
	if len(s.free) == 0 {
		for i := range chunkRows {
			s.free = append(s.free, uint16(len(s.chunks)*chunkRows+i))
		}
		s.chunks = append(s.chunks, new([chunkRows]row))
	}
	position := s.free[len(s.free)-1]
	s.free = s.free[:len(s.free)-1]
	stored := s.at(position)
	*stored = *r
	stored.inUse = true
	s.link(position)
	return stored
}

func (s *rowSet) link(position uint16) {
	hash := s.at(position).hash
	i := hash % slotCount
	for s.slots[i] != 0 {
		i = (i + 1) % slotCount
	}
	s.slots[i] = uint32(hash>>48)<<16 | uint32(position+1)
}

// all yields the rows with their positions.
func (s *rowSet) all() iter.Seq2[uint16, *row] {
	return func(yield func(uint16, *row) bool) {
		for position := range uint16(len(s.chunks) * chunkRows) {
			if r := s.at(position); r.inUse && !yield(position, r) {
				return
			}
		}
	}
}

// remove deletes the rows at some positions, and rebuilds the slots.
func (s *rowSet) remove(positions []uint16) {
	for _, position := range positions {
		*s.at(position) = row{}
	}
	s.free = append(s.free, positions...)
	clear(s.slots[:])
	for position := range s.all() {
		s.link(position)
	}
}
