package cli

import (
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/muster-sd/muster/internal/text/charset"
)

// ReadData resolves an argument that carries data: "@path" is the content of a
// file, "-" is standard input, and anything else is the data itself.
func ReadData(argument string, stdin io.Reader) ([]byte, error) {
	data, name, err := OpenData(argument, stdin)
	if err != nil {
		return nil, err
	}
	defer data.Close()
	content, err := ReadLimited(data, MaxData)
	if err != nil {
		return nil, fmt.Errorf("cannot read the data from %s: %w", name, err)
	}
	return content, nil
}

// OpenData is the streaming form of [ReadData]. name describes the source for error messages.
func OpenData(argument string, stdin io.Reader) (data io.ReadCloser, name string, err error) {
	path, isFile := strings.CutPrefix(argument, "@")
	switch {
	case isFile:
		file, err := os.Open(path)
		if err != nil {
			return nil, "", fmt.Errorf("cannot read the data: %w", err)
		}
		return file, path, nil
	case argument == "-":
		return io.NopCloser(stdin), "standard input", nil
	}
	return io.NopCloser(strings.NewReader(argument)), "the argument", nil
}

// ReadText is [ReadData] for text, which may have a BOM or be in UTF-16.
func ReadText(argument string, stdin io.Reader) ([]byte, error) {
	data, name, err := OpenData(argument, stdin)
	if err != nil {
		return nil, err
	}
	defer data.Close()
	text, err := ReadLimited(charset.NewReader(data), MaxData)
	if err != nil {
		return nil, fmt.Errorf("cannot read the data from %s: %w", name, err)
	}
	return text, nil
}
