package state

import "fmt"

// ProtocolVersion is the newest protocol version that this release supports. It
// increases with each release that adds a command, or a field that changes what one does.
const ProtocolVersion = 6

// ReleasedVersion is the version of the log that every release can read. What it
// holds needs to be asked of nobody.
const ReleasedVersion = 2

// Need is what a kind of command asks of all servers that will apply it.
type Need struct {
	// Version is that of the log in which the kind came in.
	Version int
	// Fields returns the version that the fields of a command need. It is nil while
	// none that matters came later than the kind.
	Fields func(cmd any) int
}

// Needs are those of all commands, by the first byte of their entries. A command is
// proposed only when every server says that it reads the version that it needs: one
// that does not know the kind would stop, and one that does not know a field would go
// on with another state than the others.
type Needs map[byte]Need

// CommandNeeds returns the minimum protocol versions of all declared commands.
func CommandNeeds() Needs {
	needs := Needs{}
	for _, c := range schema.commands.all {
		needs[c.kind] = c.need
	}
	return needs
}

// Of returns the version of the log that a server must read to apply an entry. Nil
// Needs are those of [CommandNeeds].
func (n Needs) Of(entry []byte) (int, error) {
	if len(entry) == 0 {
		return 0, fmt.Errorf("a log entry of no bytes has no kind")
	}
	need := n[entry[0]]
	if spec := schema.commands.byKind[entry[0]]; n == nil && spec != nil {
		need = spec.need
	}
	if need.Fields == nil {
		return need.Version, nil
	}
	_, cmd, err := Decode(entry)
	if err != nil {
		return 0, err
	}
	return max(need.Version, need.Fields(cmd)), nil
}
