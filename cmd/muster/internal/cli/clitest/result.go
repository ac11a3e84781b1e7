package clitest

import (
	"bytes"
	"encoding/json"
	"errors"
	"strings"
	"sync"
	"testing"
)

// Lines joins the lines of an expected output.
func Lines(texts ...string) string { return strings.Join(texts, "\n") + "\n" }

// Buffer is a buffer that a process may write to while a test reads it.
type Buffer struct {
	mu     sync.Mutex
	buffer bytes.Buffer
}

// Write adds to the buffer.
func (b *Buffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buffer.Write(p)
}

// String returns the contents of the buffer.
func (b *Buffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buffer.String()
}

// FullDisk is a writer that fails after Free bytes.
type FullDisk struct{ Free int }

func (d *FullDisk) Write(text []byte) (int, error) {
	if len(text) > d.Free {
		return 0, errors.New("no space left")
	}
	d.Free -= len(text)
	return len(text), nil
}

// DecodeJSON decodes text or fails the test.
func DecodeJSON[T any](t *testing.T, text string) T {
	t.Helper()
	var value T
	if err := json.Unmarshal([]byte(text), &value); err != nil {
		t.Fatalf("%v in %s", err, text)
	}
	return value
}

// Result is the output and exit code of a command.
type Result struct {
	Out, Err string
	Code     int
}

// Want is the expected [Result]. Out must match exactly.
type Want struct {
	Out  string
	Err  string // a substring of standard error; "" requires it to be empty
	Code int
}

// Check reports every difference from want.
func (o Result) Check(t *testing.T, want Want) {
	t.Helper()
	if o.Code != want.Code {
		t.Errorf("exit code = %d, want %d; standard error: %s", o.Code, want.Code, o.Err)
	}
	if o.Out != want.Out {
		t.Errorf("standard output:\n%s\nwant:\n%s", o.Out, want.Out)
	}
	if want.Err == "" && o.Err != "" {
		t.Errorf("standard error = %q, want nothing", o.Err)
	}
	if !strings.Contains(o.Err, want.Err) {
		t.Errorf("standard error = %q, want %q in it", o.Err, want.Err)
	}
}
