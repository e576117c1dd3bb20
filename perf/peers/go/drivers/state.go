package drivers

import (
	"encoding/binary"
	"errors"
	"hash/fnv"
	"maps"
	"slices"
)

// State is the state machine of the commit program. One goroutine at a time uses it.
type State struct {
	// With pointers, overwriting a value does not allocate the key again.
	values map[string]*[]byte
	// bytes is the length of all keys and values.
	bytes int
}

func NewState() *State { return &State{values: make(map[string]*[]byte)} }

// Put stores the value without a copy.
func (s *State) Put(key, value []byte) {
	if slot := s.values[string(key)]; slot != nil {
		s.bytes += len(value) - len(*slot)
		*slot = value
		return
	}
	s.values[string(key)] = new(value)
	s.bytes += len(key) + len(value)
}

func (s *State) Len() int { return len(s.values) }

// Hash returns the FNV-1a hash of all pairs, sorted by key.
func (s *State) Hash() uint64 {
	h := fnv.New64a()
	for _, key := range slices.Sorted(maps.Keys(s.values)) {
		h.Write([]byte(key))
		h.Write(*s.values[key])
	}
	return h.Sum64()
}

// pairPrefixBytes is for the lengths of a key and of its value in a snapshot.
const pairPrefixBytes = 8

// Snapshot returns the state as the data of a snapshot.
func (s *State) Snapshot() []byte {
	data := make([]byte, 0, s.bytes+pairPrefixBytes*len(s.values))
	for key, value := range s.values {
		data = binary.LittleEndian.AppendUint32(data, uint32(len(key)))
		data = binary.LittleEndian.AppendUint32(data, uint32(len(*value)))
		data = append(data, key...)
		data = append(data, *value...)
	}
	return data
}

// Restore replaces the state by the data of a snapshot.
func (s *State) Restore(data []byte) error {
	restored := NewState()
	for len(data) > 0 {
		if len(data) < pairPrefixBytes {
			return errors.New("a snapshot ends within the lengths of a pair")
		}
		key := uint64(binary.LittleEndian.Uint32(data))
		value := uint64(binary.LittleEndian.Uint32(data[4:]))
		data = data[pairPrefixBytes:]
		if uint64(len(data)) < key+value {
			return errors.New("a snapshot ends within a pair")
		}
		// A slice of data would keep the whole snapshot in memory.
		restored.Put(data[:key], slices.Clone(data[key:key+value]))
		data = data[key+value:]
	}
	*s = *restored
	return nil
}
