package state

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"runtime"
	"sync"
	"weak"
)

// spiller moves the data of [RestorePart] rows to a temporary file. A server then does not need
// memory for both the uploaded snapshot and the state that it loads from it. The file need not be
// durable, because the Raft log and snapshots also contain the data.
type spiller struct {
	mu sync.Mutex
	// current is the file to which parts are appended. The pointer is weak, so that the file is
	// closed and removed once no view refers to a part in it.
	current weak.Pointer[spillFile]
}

type spillFile struct {
	disk *os.File
	size int64
}

// spilledData is the location of a part's data in a temporary file.
type spilledData struct {
	file         *spillFile
	offset, size int64
}

// spill moves the data of row to a temporary file if row is a large [RestorePart]. If that fails,
// the data stays in memory.
func (m *Machine) spill(row any) {
	part, ok := row.(*RestorePart)
	if !ok || len(part.Data) < minSpillBytes || m.Dir == nil {
		return
	}
	m.spiller.mu.Lock()
	defer m.spiller.mu.Unlock()
	file := m.spiller.current.Value()
	if file == nil || part.Number == 0 {
		created, err := m.Dir.TempFile()
		if err != nil {
			return
		}
		_ = os.Remove(created.Name()) // fails on Windows, while the file is open
		file = &spillFile{disk: created}
		runtime.AddCleanup(file, func(f *os.File) { _, _ = f.Close(), os.Remove(f.Name()) }, created)
		m.spiller.current = weak.Make(file)
	}
	if n, err := file.disk.WriteAt(part.Data, file.size); err == nil {
		part.Data, part.spilled = nil, &spilledData{file, file.size, int64(n)}
		file.size += int64(n)
	}
}

// withData returns the part with its Data, which it reads from the temporary file if necessary. It
// panics if the file cannot be read, because this server's state would otherwise diverge from the
// others. After a restart, the server gets the data from the log again.
func (p *RestorePart) withData() *RestorePart {
	if p.spilled == nil {
		return p
	}
	data := make([]byte, p.spilled.size)
	if _, err := p.spilled.file.disk.ReadAt(data, p.spilled.offset); err != nil {
		panic(fmt.Sprintf("state: cannot read part %d of a restore from its temporary file: %v", p.Number, err))
	}
	runtime.KeepAlive(p)
	return &RestorePart{Upload: p.Upload, Number: p.Number, Data: data}
}

// partsReader reads the concatenated data of the parts of an upload. It keeps only one part in
// memory at a time.
type partsReader struct {
	parts   []*RestorePart
	current bytes.Reader
}

func (r *partsReader) Read(b []byte) (int, error) {
	for r.current.Len() == 0 {
		if len(r.parts) == 0 {
			return 0, io.EOF
		}
		r.current.Reset(r.parts[0].withData().Data)
		r.parts = r.parts[1:]
	}
	return r.current.Read(b)
}
